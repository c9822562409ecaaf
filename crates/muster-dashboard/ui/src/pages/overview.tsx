// What needs attention, then who gets the workers, the queues and the kinds.

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { redriveGroup, resumeTenant } from '../actions';
import { may, read, readFresh, status } from '../api';
import { affectsOthers, findCombined, LatestJob, mayRedrive, TenantList } from '../combined';
import { Day, Figures } from '../day';
import { findDead } from '../dead';
import { elsewhere } from '../elsewhere';
import { lack, Why } from '../explain';
import { ago, count, counted, failure, millis, number, percent, span, sum } from '../format';
import { gather } from '../gather';
import { faults } from '../health';
import { deadTopic, mergeIncidents, topic, useIncidents } from '../incidents';
import { useLive } from '../live';
import { Act, Bar, Card, Choice, Empty, Pill, Problem, Shown, Table, Title, To } from '../parts';
import { PausedBy, Resume } from '../pauses';
import { findQueues } from '../queues';
import { ActiveRollouts, Remedy } from '../rollout-status';
import { param, tenant } from '../route';
import { findShares, type Share } from '../shares';
import type { Kind, Queue, Schedule, Tenant, Unroutable } from '../types';

/** Lines of one sort; the others are behind a button. */
const LINES = 3;
/** Slow jobs that are counted. */
const SLOW = 100;
/** Letters of an error in a line. */
const ERROR = 200;

const Line = ({ bad, label, title, more, notes, children }: { bad?: boolean; label: string; title: ComponentChildren; more?: ComponentChildren; notes?: ComponentChildren[]; children?: ComponentChildren }) => (
  <li>
    <span>
      <Pill tone={bad ? 'bad' : 'warn'}>{label}</Pill>
    </span>
    <div>
      {title}
      {more && <small>{more}</small>}
      {notes?.map((note) => <small>{note}</small>)}
    </div>
    <div class="buttons">{children}</div>
  </li>
);

const Attention = ({ queues, kinds, own }: { queues?: Queue[]; kinds?: Kind[]; own?: Tenant }) => {
  const [most, setMost] = useState(LINES);
  const slow = useLive('slow', () => gather({ suspectedStuck: true }, SLOW), { pause: 30_000 }).value?.jobs ?? [];
  const dead = useLive('dead', findDead, { pause: 4000 });
  const combined = useLive('combined', async () => (await findCombined()) ?? null, { pause: 4000 });
  const stuck = useLive('unroutable', () => read<{ groups?: Unroutable[] }>('JobService/ListUnroutable'), { pause: 4000 });
  const others = useLive('elsewhere', elsewhere, { pause: 15_000 });
  const schedules = useLive('paused', () => readFresh<{ schedules?: Schedule[] }>('ScheduleService/ListSchedules', { pageSize: 1000 }), { pause: 15_000 });
  const incidents = useIncidents(schedules.value?.schedules);
  // The groups cover all tenants until the user selects one.
  const died = (param('tenant') || combined.error || combined.value === null ? dead : combined).value?.groups.filter((group) => !group.children) ?? [];
  const diedElsewhere = (param('tenant') && combined.value?.groups.filter((group) => !group.children && affectsOthers(group))) || [];
  const lost = stuck.value?.groups ?? [];
  const deadTopics = died.slice(0, most).map(deadTopic);
  const lostTopics = lost.slice(0, most).map(({ kind }) => topic('unserved', tenant.value, kind));
  const { lists, notes } = mergeIncidents(incidents.lists, [...deadTopics, ...lostTopics], most);
  // A kind can have several entries, of which only the first shows the notes.
  const notesAt = (topics: (string | undefined)[], at: number) => (topics.indexOf(topics[at]) === at ? notes.get(topics[at]) : undefined);
  const paused = [
    ...(queues ?? []).filter((queue) => queue.paused).map((queue) => ({ what: 'queue' as const, ...queue })),
    ...(kinds ?? []).filter((kind) => kind.paused).map((kind) => ({ what: 'kind' as const, ...kind })),
    ...(schedules.value?.schedules ?? []).filter((one) => one.paused).map(({ name, note }) => ({ what: 'schedule' as const, name, note, available: undefined })),
  ];
  const wrong = faults(status.value);
  const stopped = own?.suspended !== undefined && own;
  const troubles = others.value ?? [];
  const total = lists.flat().length + wrong.length + (stopped ? 1 : 0) + died.length + lost.length + paused.length + Math.sign(slow.length) + Math.sign(diedElsewhere.length) + troubles.length;
  const known = dead.value && combined.value !== undefined && stuck.value && queues && kinds && own && others.value && incidents.known;
  const error = dead.error ?? combined.error ?? stuck.error ?? others.error ?? incidents.error;
  return (
    <Card title="Needs attention" note={total || ''}>
      <ul class="attention">
        {wrong.map((fault) => (
          <Line key={fault.title} bad={fault.bad} label={fault.label} title={<b>{fault.title}</b>} more={fault.more}>
            <To page="cluster" class="button">View nodes</To>
          </Line>
        ))}
        {stopped && (
          <Line label="suspended" title={<>The tenant <b>{stopped.name}</b> is suspended{stopped.suspended && `: “${stopped.suspended}”`}</>} more={<>No jobs are accepted or started for this tenant<PausedBy target="tenant" name={stopped.name} /></>}>
            {may('MANAGE_TENANTS') && <Act run={() => resumeTenant(stopped.name)}>Resume</Act>}
          </Line>
        )}
        {lists.flatMap((list) => list.slice(0, most)).map(({ id, ...line }) => <Line key={id} bad notes={notes.get(line.topic)} {...line} />)}
        {died.slice(0, most).map((group, at) => (
          <Line
            key={group.id}
            bad
            label={`${count(group.jobs)} dead`}
            title={<><b>{group.kind}</b> failed: <code class="text">{failure(group.error).slice(0, ERROR) || 'No error reported'}</code></>}
            more={
              <>
                First seen {ago(group.firstAt)}, last seen {ago(group.lastAt)}
                {affectsOthers(group) && <>, in <TenantList names={group.tenants?.map((one) => one.tenant) ?? []} total={number(group.tenantCount)} page="dead" query={{ group: group.id }} />. <LatestJob group={group} /></>}
              </>
            }
            notes={notesAt(deadTopics, at)}
          >
            {number(group.tenantCount) > 1
              ? <To page="dead" class="button">View tenants</To>
              : <To page="dead" query={{ group: group.id, tenant: group.lastJobTenant ?? tenant.value }} class="button">View {number(group.jobs) === 1 ? 'job' : 'jobs'}</To>}
            {mayRedrive(group) && <Act run={() => redriveGroup(group)}>Redrive</Act>}
          </Line>
        ))}
        {lost.slice(0, most).map((group, at) => (
          <Line
            key={JSON.stringify([group.queue, group.kind, group.schemaVersion, group.requiredLabels, group.slots])}
            label="no worker"
            notes={notesAt(lostTopics, at)}
            title={<><b>{counted(group.jobs, 'job')}</b> of kind <b>{group.kind}</b> cannot start: {group.routing?.reason ?? lack(group.workers, group)}</>}
            more={<>The oldest job in queue {group.queue} has been waiting for {span(millis(group.oldestWait))}{group.routing && <>. <Remedy of={group.routing} /></>}</>}
          >
            <To page="jobs" query={{ kind: group.kind, queue: group.queue, state: 'available' }} class="button">View jobs</To>
            {group.routing?.build ? <To page="rollouts" class="button wide">View rollout</To> : <To page="workers" class="button wide">View workers</To>}
          </Line>
        ))}
        {paused.slice(0, most).map((one) => (
          <Line
            key={`${one.what} ${one.name}`}
            label="paused"
            title={<>The {one.what} <b>{one.name}</b> is paused{one.note ? `: “${one.note}”` : ''}</>}
            more={<>{one.what === 'schedule' ? 'No jobs are being enqueued' : `${counted(one.available, 'job')} waiting`}<PausedBy target={one.what} name={one.name} /></>}
          >
            {may('OPERATE') && <Resume what={one.what} name={one.name} />}
          </Line>
        ))}
        {slow[0] && (
          <Line label="slow" title={<><b>{counted(slow.length, 'job')}</b>{slow.length === SLOW && ' or more'} running much longer than usual</>} more={`For example, a job of kind ${slow[0].kind} started ${ago(slow[0].startedAt)}`}>
            <To page="jobs" query={{ stuck: 'yes' }} class="button">View jobs</To>
          </Line>
        )}
        {diedElsewhere[0] && (
          <Line label="other tenants" title={<>Other tenants have dead jobs in <b>{counted(diedElsewhere.length, 'group')}</b></>} more={`The largest group is of kind ${diedElsewhere[0].kind}`}>
            <To page="dead" query={{ scope: 'all' }} class="button">View groups</To>
          </Line>
        )}
        {troubles.slice(0, most).map((trouble) => (
          <Line key={trouble.tenant} label="other tenant" title={<>Tenant <b>{trouble.tenant}</b>: {trouble.what}</>}>
            <To page="" query={{ tenant: trouble.tenant }} class="button">View tenant</To>
          </Line>
        ))}
      </ul>
      {[...lists, died, lost, paused, troubles].some((lines) => lines.length > most) && (
        <div class="foot">
          <button type="button" onClick={() => setMost(most + 100)}>Show more ({count(total)} in total)</button>
        </div>
      )}
      {total > 0 && error && <p class="aside warn" role="alert">This list may be incomplete: {error.message}</p>}
      {total === 0 && (
        known
          ? <Empty title="No problems found">No alerts are firing, no jobs are failing, expiring or dead (other than children whose parents received the failure), no signals were left unread, every job has a matching worker, nothing is paused, and all nodes are healthy.</Empty>
          : <div class="state loading"><p>{error ? error.message : 'Checking…'}</p></div>
      )}
    </Card>
  );
};

/** Jobs that wait for less than this need no reason. */
const PATIENCE = 5000;

const Shares = ({ all, tenants, blocked }: { all: Share[]; tenants: number; blocked: number }) => {
  const shown = all.slice(0, 5);
  if (!all.length) return <Empty title="No activity">No jobs are running or ready to start.{blocked > 0 && ` ${counted(blocked, 'job')} ${blocked === 1 ? 'is' : 'are'} suspended or blocked.`}</Empty>;
  return (
    <>
      <Table
        rows={shown}
        id={(share) => share.name}
        columns={[
          { head: 'Tenant', cell: (share) => <To page="" query={{ tenant: share.name }}>{share.name}</To> },
          { head: 'Share', cell: (share) => <Bar part={share.got} mark={share.due} label={`Actual ${percent(share.got)}, target ${percent(share.due)}`} /> },
          { head: 'Actual', cell: (share) => percent(share.got), n: true },
          { head: 'Waiting', cell: (share) => count(share.waiting), n: true },
        ]}
      />
      {tenants > shown.length && (
        <div class="foot">
          <To page="tenants">{counted(tenants - shown.length, 'other tenant')}</To>
        </div>
      )}
    </>
  );
};

/** For those who keep an eye on the cluster and may not see jobs. */
const Without = () => (
  <>
    <Title>Overview</Title>
    <Card>
      <Empty title="Your role cannot view jobs">
        You can view the <To page="cluster">cluster</To>
        {may('AUDIT') && <> and the <To page="audit">audit log</To></>}.
      </Empty>
    </Card>
  </>
);

/** Calls that would be denied are not made: each leaves a record. */
export const Overview = () => (may('FIND') && !may('READ') ? <Without /> : <Whole />);

const Whole = () => {
  const queues = useLive('queues', findQueues);
  const kinds = useLive('kinds', () => read<{ kinds?: Kind[]; more?: boolean }>('KindService/ListKinds', { pageSize: 1000 }));
  const tenants = useLive('shares', findShares);
  const own = useLive('tenant', () => read<{ tenant: Tenant }>('TenantService/GetTenant', { name: tenant.value }));
  // Every cluster has `default` and `_system`.
  const several = number(tenants.value?.sums.tenants) > 2 && may('READ_CLUSTER');
  // Who has chosen no tenant wants to know how the cluster is doing.
  const scope = param('figures') || (param('tenant') ? 'own' : 'all');
  const all = scope === 'all' && may('READ_CLUSTER');
  if (own.error && !own.value) return <><Title>Overview</Title><Card><Problem error={own.error} again={own.again} /></Card></>;
  const busiest = [...(queues.value?.queues ?? [])].sort((one, other) => weight(other) - weight(one));
  const selected = tenants.value?.tenants.find(({ name }) => name === tenant.value) ?? own.value?.tenant;
  const waitingElsewhere = all && selected ? number(tenants.value?.sums.available) - number(selected.available) : 0;
  const workers = [...(kinds.value?.kinds ?? [])].sort((one, other) => work(other) - work(one));
  return (
    <>
      <Title side={several && <>Statistics for <Choice name="figures" chosen={scope} options={{ own: tenant.value, all: 'all tenants' }} /></>}>Overview</Title>
      <Attention queues={queues.value?.queues} kinds={kinds.value && (kinds.value.kinds ?? [])} own={own.value?.tenant} />
      <ActiveRollouts />
      <Figures key={all} all={all} queues={queues.value?.queues} busy={tenants.value && number(tenants.value.sums.runningSlots)} />
      <div class="two level">
        <Day all={all} />
        <Card title="Worker share" note="The marker shows the target">
          <Shown live={tenants}>{({ shares, sums, tenants: listed }) => <Shares blocked={sum(listed, (one) => one.blocked)} all={shares} tenants={number(sums.tenants)} />}</Shown>
        </Card>
        <Card title={several ? `Queues in tenant ${tenant.value}` : 'Queues'} note={busiest.length > 8 ? <To page="queues">View all {count(busiest.length)}</To> : ''}>
          <Shown live={queues}>
            {() =>
              busiest.length ? (
                <Table
                  rows={busiest.slice(0, 8)}
                  id={(queue) => queue.name}
                  columns={[
                    { head: 'Queue', cell: (queue) => <To page="queue" query={{ name: queue.name }}>{queue.name}</To> },
                    { head: 'Running', cell: (queue) => count(queue.running), n: true },
                    { head: 'Waiting', cell: (queue) => count(queue.available), n: true },
                    { head: 'Longest wait', cell: (queue) => (queue.oldestWait ? span(millis(queue.oldestWait)) : ''), n: true },
                    { head: 'Wait reason', cell: (queue) => millis(queue.oldestWait) > PATIENCE && <Why queue={queue.name} /> },
                  ]}
                />
              ) : (
                <Empty title={`No active queues in tenant ${tenant.value}`}>A queue is listed while it has unfinished jobs or custom settings.</Empty>
              )
            }
          </Shown>
          {waitingElsewhere > 0 && <div class="foot"><To page="tenants">Other tenants have {counted(waitingElsewhere, 'waiting job')}</To></div>}
        </Card>
        <Card title={several ? `Kinds in tenant ${tenant.value}` : 'Kinds'} note={workers.length > 8 ? <To page="kinds">View all {count(workers.length)}</To> : ''}>
          <Shown live={kinds}>
            {() =>
              workers.length ? (
                <Table
                  rows={workers.slice(0, 8)}
                  id={(kind) => kind.name}
                  columns={[
                    { head: 'Kind', cell: (kind) => <To page="kind" query={{ name: kind.name }}>{kind.name}</To> },
                    { head: 'Running', cell: (kind) => count(kind.running), n: true },
                    { head: 'Waiting', cell: (kind) => count(kind.available), n: true },
                    { head: 'Mean run time', cell: (kind) => (kind.meanRun ? span(millis(kind.meanRun)) : ''), n: true },
                  ]}
                />
              ) : (
                <Empty title="No kinds yet">A kind is listed after its first job is enqueued.</Empty>
              )
            }
          </Shown>
        </Card>
      </div>
    </>
  );
};

const weight = (queue: Queue): number => number(queue.running) + number(queue.available);
const work = (kind: Kind): number => (number(kind.running) + number(kind.available)) * Math.max(millis(kind.meanRun), 1);
