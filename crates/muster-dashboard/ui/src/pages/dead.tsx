// Dead jobs in groups of one cause, to be redriven together.

import { change, complain, discardGroup, redriveGroup } from '../actions';
import { may, read, readFresh } from '../api';
import { AffectedTenants, canCombine, findCombined, LatestJob, mayRedrive, RedriveTenants } from '../combined';
import { findDead } from '../dead';
import { ago, count, counted, failure, number, perTime } from '../format';
import { useLive } from '../live';
import { Act, Card, Choice, Empty, Filter, May, Pill, Shown, Table, Title, To } from '../parts';
import { address, go, param, tenant } from '../route';
import type { DeadGroup, Explanation, Redrive } from '../types';
import { warningTexts } from '../warnings';
import { JobList } from './jobs';

/** Letters of an error in a row. */
const ERROR = 200;

export const Redrives = ({ replays = false }) => {
  const [noun, done] = replays ? ['Replay', 'Replayed'] : ['Redrive', 'Redriven'];
  const live = useLive('redrives', () => readFresh<{ redrives?: Redrive[] }>('DeadJobService/ListRedrives'));
  const redrives = [...(live.value?.redrives ?? [])].filter((redrive) => Boolean(redrive.replay) === replays).reverse();
  if (!redrives.length) return null;
  const state = (redrive: Redrive) => {
    if (redrive.stopped) return <Pill tone="calm">stopped</Pill>;
    if (redrive.endedAt) return <Pill tone="good">done</Pill>;
    return redrive.waits ? <Pill tone="warn">waiting</Pill> : <Pill tone="run">running</Pill>;
  };
  return (
    <Card title={`${noun}s`} note="Active and recent">
      <Table
        rows={redrives}
        id={(redrive) => redrive.id}
        columns={[
          { head: 'Started', cell: (redrive) => ago(redrive.begunAt) },
          ...(redrives.some((redrive) => redrive.tenants) ? [{ head: 'Tenants', cell: (redrive: Redrive) => <RedriveTenants of={redrive} /> }] : []),
          { head: 'State', cell: (redrive) => <>{state(redrive)} {[redrive.waits, ...warningTexts(redrive.warnings)].map((text) => text && <small key={text}>{text}</small>)}</> },
          { head: done, cell: (redrive) => `${count(redrive.revived)}${number(redrive.limit) ? ` of at most ${count(redrive.limit)}` : ''}`, n: true },
          { head: 'Skipped', cell: (redrive) => count(redrive.notRevived), n: true },
          { head: 'Rate', cell: (redrive) => (redrive.rate ? perTime(redrive.rate) : 'unlimited'), wide: true },
          {
            head: '',
            n: true,
            cell: (redrive) =>
              !redrive.endedAt && may('OPERATE') && (
                <Act run={() => change('DeadJobService/StopRedrive', { id: redrive.id }, `${noun} stopped. Jobs that were already ${done.toLowerCase()} are not affected.`)}>Stop</Act>
              ),
          },
        ]}
      />
    </Card>
  );
};

const CHILDREN = 'The failures of these children were passed to their parents. If a parent did not succeed, redrive the parent, which starts its child again.';

/** Opens the parent of a group's newest job. */
const openParent = ({ lastJobId, lastJobTenant = tenant.value }: DeadGroup) =>
  read<Explanation>('JobService/ExplainJob', { id: lastJobId }, lastJobTenant).then(({ job }) => go(address('job', { id: job.parent, tenant: lastJobTenant })), complain);

const Group = ({ group }: { group: DeadGroup }) => (
  <>
    <div class="crumbs">
      <To page="dead">Dead jobs</To>
    </div>
    <Title
      side={
        <May right="OPERATE">
          <To page="jobs" query={{ group: group.id }} class="button">Select a time range</To>
          <Act run={() => discardGroup(group)}>Delete…</Act>
          {!group.children && <Act first run={() => redriveGroup(group)}>Redrive {count(group.jobs)}</Act>}
        </May>
      }
    >
      {group.kind} <Pill tone="bad">{count(group.jobs)} dead</Pill> {group.children && <Pill tone="calm">children</Pill>}
    </Title>
    {group.children && <p class="aside">{CHILDREN}</p>}
    <Card title="Latest error" note={`First seen ${ago(group.firstAt)}, last seen ${ago(group.lastAt)}`}>
      <pre tabIndex={0}>{failure(group.error) || 'No error was reported.'}</pre>
    </Card>
  </>
);

export const DeadPage = () => {
  const wanted = param('group');
  const pattern = param('tenants') || '*';
  const wantsAll = !wanted && (param('scope') || (param('tenant') ? 'own' : 'all')) === 'all';
  const live = useLive(`dead ${wantsAll} ${pattern}`, async () => {
    const combined = wantsAll ? await findCombined(pattern) : undefined;
    return { ...(combined ?? (await findDead())), combined: Boolean(combined) };
  });
  const several = useLive(`several ${live.value?.combined}`, canCombine, { pause: 15_000 }).value || live.value?.combined;
  const all = wantsAll && several;
  const group = live.value?.groups.find((one) => one.id === wanted);
  if (wanted) {
    return (
      <>
        {group ? <Group group={group} /> : <Title side={<To page="dead">All groups</To>}>Dead jobs</Title>}
        <Redrives />
        <Card>
          <JobList request={{ group: wanted }} none={<Empty title="No jobs left in this group">The jobs were redriven or deleted, or their retention period ended.</Empty>} />
        </Card>
      </>
    );
  }
  return (
    <>
      <Title
        side={
          <>
            Not yet redriven, grouped by kind and error{' '}
            {all ? <Filter name="tenants" label="Tenant pattern" /> : <To page="jobs" query={{ state: 'dead' }} class="button">Select a time range</To>}
            {several && <Choice name="scope" chosen={all ? 'all' : 'own'} options={{ own: `Tenant ${tenant.value}`, all: 'All tenants' }} />}
          </>
        }
      >
        Dead jobs
      </Title>
      <Redrives />
      <Shown live={live}>
        {({ groups, jobs, moreGroups, moreJobs, incomplete, combined }) => (
          <Card title={`${counted(jobs, 'dead job')} in ${counted(groups.length + number(moreGroups), 'group')}`} note={incomplete ? 'Too many jobs to count; these totals are incomplete' : ''}>
            {groups.length ? (
              <Table
                rows={groups}
                id={(one) => one.id}
                columns={[
                  { head: 'Jobs', cell: (one) => count(one.jobs), n: true },
                  { head: 'Kind', cell: (one) => <>{number(one.tenantCount) > 1 ? one.kind : <To page="dead" query={{ group: one.id, tenant: one.lastJobTenant ?? tenant.value }}>{one.kind}</To>} {one.children && <Pill tone="calm">children</Pill>}</> },
                  ...(combined ? [{ head: 'Tenants', cell: (one: DeadGroup) => <AffectedTenants group={one} /> }] : []),
                  { head: 'Last error', cell: (one) => <><code class="text">{failure(one.error).slice(0, ERROR) || 'No error reported'}</code>{combined && <small class="line"><LatestJob group={one} /></small>}</> },
                  { head: 'Last seen', cell: (one) => ago(one.lastAt), n: true, wide: true },
                  { head: 'First seen', cell: (one) => ago(one.firstAt), n: true, wide: true },
                  { head: '', cell: (one) => (one.children ? <Act run={() => openParent(one)}>Latest parent</Act> : mayRedrive(one) && <Act run={() => redriveGroup(one, pattern)}>Redrive</Act>), n: true },
                ]}
              />
            ) : (
              <Empty title="No dead jobs">A job becomes dead when it runs out of attempts or its handler reports a permanent failure.</Empty>
            )}
            {groups.some((one) => one.children) && <div class="foot"><small><b>Children:</b> {CHILDREN}</small></div>}
            {number(moreGroups) > 0 && <div class="foot">{counted(moreGroups, 'more group')} with {counted(moreJobs, 'job')}</div>}
          </Card>
        )}
      </Shown>
    </>
  );
};
