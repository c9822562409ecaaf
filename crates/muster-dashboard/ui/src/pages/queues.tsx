// The queues of a tenant, and the ordering keys that a dead job holds up.

import { act, ask, change, Pause } from '../actions';
import { may, readFresh, write } from '../api';
import { count, millis, span } from '../format';
import { useLive } from '../live';
import { Act, Card, Empty, JobLink, Long, Pill, Shown, Table, Title, To } from '../parts';
import { PausedBy } from '../pauses';
import { findQueues } from '../queues';
import { param, tenant } from '../route';
import type { HeldOrder, Queue } from '../types';
import { Named } from './named';

const weigh = (queue: Queue) =>
  ask({
    title: `Weight of queue ${queue.name}`,
    text: 'Queues share the tenant’s worker time in proportion to their weights. All queues without a weight share a combined weight of 100.',
    button: 'Save weight',
    fields: [{ name: 'weight', least: 1, label: 'Weight (1 to 10,000)', value: String(queue.weight ?? ''), hint: 'Leave empty to remove the weight.' }],
    run: (_, { weight }) =>
      act(async () => {
        if (weight === undefined) return 'No changes to save.';
        await write('QueueService/SetQueueWeight', { queue: queue.name, weight: Number(weight) });
        return `Queue ${queue.name} now has ${Number(weight) ? `a weight of ${weight}` : 'no weight'}.`;
      }),
  });

const Held = ({ queue }: { queue: string }) => {
  const { orders } = useLive(`held ${queue}`, () => readFresh<{ orders?: HeldOrder[] }>('QueueService/ListHeldOrders', { queue })).value ?? {};
  const release = ({ orderingKey }: HeldOrder) => change('QueueService/ReleaseOrder', { queue, orderingKey }, `Ordering key ${orderingKey} released.`);
  if (!orders) return null;
  return (
    <Card title="Ordering keys blocked by dead jobs">
      <Table
        rows={orders}
        id={(order) => order.orderingKey}
        columns={[
          { head: 'Ordering key', cell: (order) => order.orderingKey },
          { head: 'Blocked by', cell: (order) => order.heldBy && <JobLink id={order.heldBy} /> },
          { head: 'Waiting', cell: (order) => count(order.waiting), n: true },
          { head: '', cell: (order) => may('OPERATE') && <Act run={() => release(order)}>Release</Act>, n: true },
        ]}
      />
    </Card>
  );
};

export const QueuePage = () => (
  <Named<Queue>
    what="queue"
    facts={(queue) => [
      ['Longest wait', queue.oldestWait && span(millis(queue.oldestWait))],
      ['No matching worker', queue.unroutable && count(queue.unroutable)],
      ['Weight', queue.weight],
    ]}
  >
    <Held queue={param('name')} />
  </Named>
);

export const QueuesPage = () => {
  const live = useLive('queues', findQueues);
  return (
    <>
      <Title>Queues</Title>
      <Card>
        <Shown live={live}>
          {({ queues }) =>
            queues.length ? (
              <Long rows={queues} name={(queue) => queue.name}>
                {(rows) => (
                  <Table
                    rows={rows}
                    id={(queue) => queue.name}
                    columns={[
                      {
                        head: 'Queue',
                        cell: (queue) => (
                          <>
                            <To page="queue" query={{ name: queue.name }}>{queue.name}</To>{' '}
                            {queue.paused && <Pill tone="warn">paused</Pill>} {queue.note && <small>{queue.note}</small>}
                            {queue.paused && <PausedBy target="queue" name={queue.name} />}
                          </>
                        ),
                      },
                      { head: 'Running', cell: (queue) => count(queue.running), n: true },
                      { head: 'Waiting', cell: (queue) => count(queue.available), n: true },
                      { head: 'Retrying', cell: (queue) => count(queue.retrying), n: true, wide: true },
                      { head: 'Scheduled', cell: (queue) => count(queue.scheduled), n: true, wide: true },
                      { head: 'Blocked', cell: (queue) => count(queue.blocked), n: true, wide: true },
                      { head: 'No worker', cell: (queue) => (Number(queue.unroutable) ? <Pill tone="warn">{count(queue.unroutable)}</Pill> : 0), n: true, wide: true },
                      { head: 'Longest wait', cell: (queue) => (queue.oldestWait ? span(millis(queue.oldestWait)) : ''), n: true, wide: true },
                      { head: 'Weight', cell: (queue) => (may('OPERATE') ? <button type="button" class="quiet" aria-label={`Weight of ${queue.name}: ${queue.weight || 'none'}`} onClick={() => weigh(queue)}>{queue.weight || 'none'}</button> : queue.weight || 'none'), n: true, wide: true },
                      { head: '', cell: (queue) => <Pause what="queue" of={queue} />, n: true },
                    ]}
                  />
                )}
              </Long>
            ) : (
              <Empty title={`No active queues in tenant ${tenant.value}`}>A queue is listed while it has unfinished jobs or custom settings.</Empty>
            )
          }
        </Shown>
      </Card>
    </>
  );
};
