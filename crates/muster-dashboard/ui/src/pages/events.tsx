// The rules that make jobs of events.

import { act, ask, change } from '../actions';
import { exact, newId, readFresh, write } from '../api';
import { ago, count, counted, pairs, readPairs } from '../format';
import { useLive } from '../live';
import { Card, Empty, May, Pages, Shown, Table, Title, To } from '../parts';
import { param } from '../route';
import type { EventRule } from '../types';

const edit = (rule?: EventRule) =>
  ask({
    title: rule ? `The rule ${rule.name}` : 'A rule',
    text: 'It counts for events from now on. Its jobs get their payloads.',
    button: 'Set the rule',
    fields: [
      ...(rule ? [] : [{ name: 'name', label: 'Name of the rule', hint: 'It replaces a rule of the same name' }]),
      { name: 'event', label: 'On the event', value: rule?.event, hint: 'Such as order.paid' },
      { name: 'filter', label: 'If its metadata has', value: pairs(rule?.filter), hint: 'Such as country=DE, plan=pro*. Empty: always' },
      { name: 'kind', label: 'Kind of the job', value: rule?.job.kind },
      { name: 'queue', label: 'Queue', value: rule?.job.queue ?? 'default' },
    ],
    run: ({ name = rule?.name, event, filter: typed = '', kind, queue }) =>
      act(async () => {
        // A value with a comma would not be read back as it was.
        const filter = typed === pairs(rule?.filter) ? rule?.filter : readPairs(typed);
        await write('EventService/SetEventRule', { rule: { name, event, filter, job: { ...rule?.job, kind, queue } } });
        return `The rule ${name} is in force.`;
      }),
  });

const remove = ({ name }: EventRule) =>
  ask({
    title: `Delete the rule ${name}?`,
    text: 'Jobs that it has made go on.',
    button: 'Delete it',
    run: () => change('EventService/DeleteEventRule', { name }, `The rule ${name} is gone.`),
  });

const publish = () => {
  const id = newId();
  ask({
    title: 'Publish an event',
    button: 'Publish',
    fields: [
      { name: 'name', label: 'Name of the event' },
      { name: 'key', label: 'To what it happened', hint: 'The key that jobs wait for, such as order-7' },
      { name: 'metadata', label: 'Metadata', hint: 'Such as country=DE' },
      { name: 'payload', label: 'Payload, JSON', long: true },
    ],
    run: ({ name, key, metadata = '', payload }) =>
      act(async () => {
        const event = { id, name, key, metadata: readPairs(metadata), payload: payload?.trim() ? { json: JSON.parse(payload, exact) } : undefined };
        const { existed, jobs, woken } = await write<{ existed?: boolean; jobs?: object[]; woken?: number }>('EventService/PublishEvent', event);
        return existed ? 'The event is published.' : `The event made ${counted(jobs?.length, 'job')} and woke ${count(woken)}.`;
      }),
  });
};

export const EventsPage = () => {
  const after = param('after');
  const live = useLive(`rules ${after}`, () => readFresh<{ rules?: EventRule[]; more?: boolean }>('EventService/ListEventRules', { after }));
  return (
    <>
      <Title
        side={
          <>
            <May right="ENQUEUE"><button type="button" onClick={publish}>Publish an event</button></May>
            <May right="AUTOMATE"><button type="button" onClick={() => edit()}>Set a rule</button></May>
          </>
        }
      >
        Event rules
      </Title>
      <Card>
        <Shown live={live}>
          {({ rules, more }) => (
            <>
              {rules ? (
                <Table
                  rows={rules}
                  id={(rule) => rule.name}
                  columns={[
                    { head: 'Rule', cell: (rule) => rule.name },
                    { head: 'On', cell: (rule) => <><code>{rule.event}</code> {rule.filter && <span class="faint">if {pairs(rule.filter)}</span>}</> },
                    { head: 'Enqueues', cell: (rule) => <To page="jobs" query={{ kind: rule.job.kind, origin: 'event' }}>{rule.job.kind}</To> },
                    { head: 'Events', cell: (rule) => count(rule.matched), n: true },
                    { head: 'Last', cell: (rule) => ago(rule.matchedAt), n: true, wide: true },
                    {
                      head: '',
                      n: true,
                      cell: (rule) => (
                        <May right="AUTOMATE">
                          <span class="buttons">
                            <button type="button" onClick={() => edit(rule)}>Change</button>
                            <button type="button" onClick={() => remove(rule)}>Delete</button>
                          </span>
                        </May>
                      ),
                    },
                  ]}
                />
              ) : (
                <Empty title="No rules">A rule enqueues a job whenever a program publishes an event of its name.</Empty>
              )}
              <Pages next={more && rules?.at(-1)?.name} />
            </>
          )}
        </Shown>
      </Card>
    </>
  );
};
