// The connected workers.

import { ask, change } from '../actions';
import { may, read } from '../api';
import { ago, count, counted, pairs } from '../format';
import { useLive } from '../live';
import { Bar, Card, Empty, Long, Pill, Shown, Table, Title, WorkerLink } from '../parts';
import type { Worker } from '../types';

/** Names in one line; all of them when one points at it. */
export const Names = ({ of = [] }: { of?: string[] }) => {
  const names = of.length && !of.includes('*') ? of.join(', ') : 'all';
  return <span class="cut" title={names}>{names}</span>;
};

const drain = ({ name = 'the worker', running, sessionId }: Worker) =>
  ask({
    title: `Drain ${name}?`,
    text: `The worker finishes its running jobs (currently ${count(running)}) and receives no new jobs until it reconnects.`,
    button: 'Drain worker',
    run: () => change('WorkerService/DrainWorker', { sessionId }, `Draining ${name}.`),
  });

export const WorkersPage = () => {
  const live = useLive('workers', () => read<{ workers?: Worker[] }>('WorkerService/ListWorkers'));
  return (
    <>
      <Title side="Connected to any node">Workers</Title>
      <Card>
        <Shown live={live}>
          {({ workers = [] }) =>
            workers.length ? (
              <Long rows={workers} name={(worker) => `${worker.name} ${worker.kinds?.map((one) => one.kind).join(' ')}`}>
                {(rows) => (
                  <Table
                    rows={rows}
                    id={(worker) => worker.sessionId}
                    columns={[
                      { head: 'Worker', cell: (worker) => <><WorkerLink id={worker.sessionId} name={worker.name} node={worker.nodeId} /> {worker.abandoned && <Pill tone="bad">{count(worker.abandoned.length)} abandoned</Pill>} {worker.nodeId && (worker.drained || worker.quiet) && <Pill tone="warn">{worker.drained ? 'drained' : 'stopping'}</Pill>}<span class="line faint">{pairs(worker.labels)}</span></> },
                      { head: 'Node', cell: (worker) => worker.nodeId ?? 'any', n: true, wide: true },
                      {
                        head: 'Slots',
                        cell: (worker) => {
                          const slots = worker.slots ?? 1;
                          const busy = worker.quiet || worker.drained ? (worker.running ?? 0) : Math.max(0, slots - (worker.credits ?? 0));
                          return <Bar part={busy / slots} label={`${busy} of ${counted(slots, 'slot')} busy`} />;
                        },
                      },
                      { head: 'Running', cell: (worker) => `${count(worker.running)} of ${count(worker.slots ?? 1)}`, n: true },
                      { head: 'Kinds', cell: (worker) => <Names of={worker.kinds?.map((one) => one.kind)} />, wide: true },
                      { head: 'Queues', cell: (worker) => <Names of={worker.queues} />, wide: true },
                      { head: 'Tenants', cell: (worker) => <Names of={worker.tenants} />, wide: true },
                      { head: 'Connected', cell: (worker) => ago(worker.openedAt), n: true, wide: true },
                      // One that fetches its jobs is a new worker with each call.
                      { head: '', cell: (worker) => may('OPERATE') && worker.nodeId && !worker.drained && <button type="button" onClick={() => drain(worker)}>Drain</button>, n: true },
                    ]}
                  />
                )}
              </Long>
            ) : (
              <Empty title="No workers connected">Jobs wait until a worker connects. A worker is an application that uses a Muster client or the HTTP API, or an HTTP endpoint that the nodes call.</Empty>
            )
          }
        </Shown>
      </Card>
    </>
  );
};
