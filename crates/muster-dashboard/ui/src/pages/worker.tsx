// One worker, with its current, abandoned and recent attempts.

import { read } from '../api';
import { ago, between, count, failure, pairs } from '../format';
import { useLive } from '../live';
import { Card, type Column, Empty, Facts, JobLink, Pill, Shown, Table, Title, To, WorkerLink } from '../parts';
import { param } from '../route';
import type { AbandonedAttempt, GetWorkerResponse, Worker, WorkerAttempt } from '../types';
import { outcome } from './job';
import { Names } from './workers';

/** Finds the worker by its session, or else by its name and node, because a worker gets a new session when it reconnects. */
const find = async (id: string, name: string, node: string): Promise<{ matches: Worker[]; details?: GetWorkerResponse }> => {
  const { workers = [] } = await read<{ workers?: Worker[] }>('WorkerService/ListWorkers');
  const named = workers.filter((worker) => worker.name === name);
  const candidates = [workers.filter((worker) => worker.sessionId === id), named.filter((worker) => worker.nodeId === node), named];
  const matches = candidates.find((found) => found.length > 0) ?? [];
  if (matches.length !== 1) return { matches };
  return { matches, details: await read<GetWorkerResponse>('WorkerService/GetWorker', { sessionId: matches[0]?.sessionId }) };
};

const CURRENT: Column<WorkerAttempt>[] = [
  { head: 'Job', cell: ({ jobId }) => <JobLink id={jobId} /> },
  { head: 'Kind', cell: ({ kind }) => kind },
  { head: 'Attempt', cell: ({ attempt }) => attempt.number, n: true, wide: true },
  { head: 'Started', cell: ({ attempt }) => ago(attempt.startedAt), n: true },
];

const RECENT: Column<WorkerAttempt>[] = [
  ...CURRENT,
  { head: 'Duration', cell: ({ attempt }) => between(attempt.startedAt, attempt.endedAt), n: true, wide: true },
  { head: 'Outcome', cell: ({ attempt }) => <>{outcome(attempt)[1]}<span class="line faint cut">{failure(attempt.error)}</span></> },
];

const ABANDONED: Column<AbandonedAttempt>[] = [
  { head: 'Job', cell: ({ jobId, tenant }) => (jobId ? <To page="job" query={{ id: jobId, tenant }} class="id">{jobId}</To> : 'A job of another tenant') },
  { head: 'Kind', cell: ({ kind }) => kind },
  { head: 'Tenant', cell: ({ tenant }) => tenant, wide: true },
  { head: 'Slots', cell: ({ slots }) => count(slots), n: true },
];

const Attempts = ({ rows, columns, empty }: { rows?: WorkerAttempt[]; columns: Column<WorkerAttempt>[]; empty: string }) =>
  rows ? <Table rows={rows} columns={columns} id={({ attempt }) => String(attempt.fence)} /> : <Empty title={empty} />;

const Details = ({ of: { worker, running, recent, incomplete } }: { of: GetWorkerResponse }) => {
  const abandoned = worker.abandoned;
  const unknown = (incomplete && `Node ${worker.nodeId} did not provide this list`) || (!worker.nodeId && 'Not available for workers that poll');
  return (
    <>
      <Card>
        <Facts
          of={[
            ['State', worker.nodeId && (worker.drained || worker.quiet) && <Pill key="state" tone="warn">{worker.drained ? 'drained' : 'stopping'}</Pill>],
            ['Node', worker.nodeId ?? 'any'],
            ['Running', `${count(worker.running)} of ${count(worker.slots ?? 1)}`],
            ['Kinds', <Names key="kinds" of={worker.kinds?.map(({ kind }) => kind)} />],
            ['Queues', <Names key="queues" of={worker.queues} />],
            ['Tenants', <Names key="tenants" of={worker.tenants} />],
            ['Labels', pairs(worker.labels)],
            ['Connected', ago(worker.openedAt)],
          ]}
        />
      </Card>
      <Card title="Current attempts" note="The oldest 100 in this tenant">
        <Attempts rows={running} columns={CURRENT} empty="No running attempts" />
      </Card>
      <Card title="Abandoned attempts" note="Handlers that still hold a slot after their attempt ended">
        {abandoned ? <Table rows={abandoned} columns={ABANDONED} id={(row) => String(abandoned.indexOf(row))} /> : <Empty title={unknown || 'No abandoned attempts'} />}
      </Card>
      <Card title="Recent attempts" note="This tenant’s attempts among the last 50 since the worker connected">
        <Attempts rows={recent} columns={RECENT} empty={unknown || 'No recent attempts'} />
      </Card>
    </>
  );
};

const MATCHES: Column<Worker>[] = [
  { head: 'Worker', cell: (worker) => <WorkerLink id={worker.sessionId} name={worker.name} node={worker.nodeId} /> },
  { head: 'Node', cell: (worker) => worker.nodeId ?? 'any', n: true },
  { head: 'Connected', cell: (worker) => ago(worker.openedAt), n: true },
];

const Matches = ({ of }: { of: Worker[] }) =>
  of.length > 0 ? (
    <Card title="Several workers have this name">
      <Table rows={of} columns={MATCHES} id={(worker) => worker.sessionId} />
    </Card>
  ) : (
    <Card>
      <Empty title="This worker is not connected">Its attempts remain in the timelines of their jobs. <To page="workers">View workers</To></Empty>
    </Card>
  );

export const WorkerPage = () => {
  const [id, name, node] = [param('id'), param('name'), param('node')];
  const live = useLive(`worker ${id} ${name} ${node}`, () => find(id, name, node));
  return (
    <>
      <Title>Worker {live.value?.details?.worker.name ?? name}</Title>
      <Shown live={live}>{({ matches, details }) => (details ? <Details of={details} /> : <Matches of={matches} />)}</Shown>
    </>
  );
};
