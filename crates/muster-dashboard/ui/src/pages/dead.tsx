// Dead jobs in groups of one cause, to be redriven together.

import { change, discardGroup, redriveGroup } from '../actions';
import { may, readFresh } from '../api';
import { findDead } from '../dead';
import { ago, count, counted, failure, number, perTime } from '../format';
import { useLive } from '../live';
import { Act, Card, Empty, May, Pill, Shown, Table, Title, To } from '../parts';
import { param } from '../route';
import type { DeadGroup, Redrive } from '../types';
import { JobList } from './jobs';

/** Letters of an error in a row. */
const ERROR = 200;

const Redrives = () => {
  const live = useLive('redrives', () => readFresh<{ redrives?: Redrive[] }>('DeadJobService/ListRedrives'));
  const redrives = [...(live.value?.redrives ?? [])].reverse();
  if (!redrives.length) return null;
  const state = (redrive: Redrive) => {
    if (redrive.stopped) return <Pill tone="calm">stopped</Pill>;
    if (redrive.endedAt) return <Pill tone="good">done</Pill>;
    return redrive.waits ? <Pill tone="warn">waits</Pill> : <Pill tone="run">under way</Pill>;
  };
  return (
    <Card title="Redrives" note="under way and lately">
      <Table
        rows={redrives}
        id={(redrive) => redrive.id}
        columns={[
          { head: 'Begun', cell: (redrive) => ago(redrive.begunAt) },
          { head: 'State', cell: (redrive) => <>{state(redrive)} {redrive.waits && <small>{redrive.waits}</small>}</> },
          { head: 'Revived', cell: (redrive) => `${count(redrive.revived)}${number(redrive.limit) ? ` of at most ${count(redrive.limit)}` : ''}`, n: true },
          { head: 'Could not be', cell: (redrive) => count(redrive.notRevived), n: true, wide: true },
          { head: 'Rate', cell: (redrive) => (redrive.rate ? perTime(redrive.rate) : 'as fast as it goes'), wide: true },
          {
            head: '',
            n: true,
            cell: (redrive) =>
              !redrive.endedAt && may('OPERATE') && (
                <Act run={() => change('DeadJobService/StopRedrive', { id: redrive.id }, 'The redrive is stopped. What it has revived goes on.')}>Stop</Act>
              ),
          },
        ]}
      />
    </Card>
  );
};

const Group = ({ group }: { group: DeadGroup }) => (
  <>
    <div class="crumbs">
      <To page="dead">Dead jobs</To>
    </div>
    <Title
      side={
        <May right="OPERATE">
          <Act run={() => discardGroup(group)}>Delete …</Act>
          <Act first run={() => redriveGroup(group)}>Redrive {count(group.jobs)}</Act>
        </May>
      }
    >
      {group.kind} <Pill tone="bad">{count(group.jobs)} dead</Pill>
    </Title>
    <Card title="What they died of" note={`first ${ago(group.firstAt)}, last ${ago(group.lastAt)}`}>
      <pre tabIndex={0}>{failure(group.error) || 'No error was told.'}</pre>
    </Card>
  </>
);

export const DeadPage = () => {
  const live = useLive('dead', findDead);
  const wanted = param('group');
  const group = live.value?.groups.find((one) => one.id === wanted);
  if (wanted) {
    return (
      <>
        {group ? <Group group={group} /> : <Title side={<To page="dead">all groups</To>}>Dead jobs</Title>}
        <Redrives />
        <Card>
          <JobList request={{ group: wanted }} none={<Empty title="None is left">They were redriven or deleted, or have left the history.</Empty>} />
        </Card>
      </>
    );
  }
  return (
    <>
      <Title side="that nobody has redriven, by kind and error">Dead jobs</Title>
      <Redrives />
      <Shown live={live}>
        {({ groups, jobs, moreGroups, moreJobs, incomplete }) => (
          <Card title={`${count(jobs)} dead in ${counted(groups.length + number(moreGroups), 'group')}`} note={incomplete ? 'there are more than could be counted' : ''}>
            {groups.length ? (
              <Table
                rows={groups}
                id={(one) => one.id}
                columns={[
                  { head: 'Jobs', cell: (one) => count(one.jobs), n: true },
                  { head: 'Kind', cell: (one) => <To page="dead" query={{ group: one.id }}>{one.kind}</To> },
                  { head: 'Last error', cell: (one) => <code class="text">{failure(one.error).slice(0, ERROR) || 'none was told'}</code> },
                  { head: 'Last', cell: (one) => ago(one.lastAt), n: true, wide: true },
                  { head: 'First', cell: (one) => ago(one.firstAt), n: true, wide: true },
                  { head: '', cell: (one) => may('OPERATE') && <Act run={() => redriveGroup(one)}>Redrive</Act>, n: true },
                ]}
              />
            ) : (
              <Empty title="No dead jobs">A job is dead when its attempts are used up, or its handler says that no further one can help.</Empty>
            )}
            {number(moreGroups) > 0 && <div class="foot">{counted(moreGroups, 'more group')} with {counted(moreJobs, 'job')}</div>}
          </Card>
        )}
      </Shown>
    </>
  );
};
