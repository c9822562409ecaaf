// The rules that make jobs of events.

import { act, ask, change } from '../actions';
import { newId, readFresh, write } from '../api';
import { ago, count, counted, pairs, readPairs } from '../format';
import { typedPayload } from '../json';
import { useLive } from '../live';
import { Card, Empty, May, Pages, Shown, Table, Title, To } from '../parts';
import { param } from '../route';
import type { EventRule, ListEventRulesResponse } from '../types';

/** Rules are listed in name order, so the search can start just before the name. */
const findRule = async (name: string): Promise<EventRule | undefined> => {
  for (let after = name.slice(0, -1); ; ) {
    const { rules = [], more } = await readFresh<ListEventRulesResponse>('EventService/ListEventRules', { after });
    after = rules.at(-1)?.name ?? name;
    if (!more || after >= name) return rules.find((rule) => rule.name === name);
  }
};

const edit = (rule?: EventRule) =>
  ask({
    title: rule ? `Edit rule ${rule.name}` : 'Create a rule',
    text: 'The rule applies to events published from now on. Each job receives the payload of its event.',
    button: 'Save rule',
    fields: [
      ...(rule ? [] : [{ name: 'name', label: 'Rule name' }]),
      { name: 'event', label: 'Event name', value: rule?.event, hint: 'Example: order.paid' },
      { name: 'filter', label: 'Metadata filter', value: pairs(rule?.filter), hint: 'Example: country=DE, plan=pro*. Leave empty to match every event with this name.' },
      { name: 'kind', label: 'Job kind', value: rule?.job.kind },
      { name: 'queue', label: 'Queue', value: rule?.job.queue ?? 'default' },
    ],
    run: (values, edits) =>
      act(async () => {
        // `SetEventRule` replaces the whole rule, so the edits are applied to its current state.
        const name = rule?.name ?? values.name ?? '';
        const current = await findRule(name);
        if (rule && !current) throw new Error('this rule was deleted after you opened the form');
        if (!rule && current) throw new Error(`a rule named ${name} already exists; edit that rule or choose another name`);
        const { event = current?.event, filter: typed, kind = current?.job.kind, queue = current?.job.queue } = rule ? edits : values;
        const filter = typed === undefined ? current?.filter : readPairs(typed);
        await write('EventService/SetEventRule', { rule: { name, event, filter, job: { ...current?.job, kind, queue } } });
        return `Rule ${name} saved.`;
      }),
  });

const remove = ({ name }: EventRule) =>
  ask({
    title: `Delete rule ${name}?`,
    text: 'Jobs that the rule has already enqueued are not affected.',
    button: 'Delete rule',
    run: () => change('EventService/DeleteEventRule', { name }, `Rule ${name} deleted.`),
  });

const publish = () => {
  const id = newId();
  ask({
    title: 'Publish an event',
    button: 'Publish',
    fields: [
      { name: 'name', label: 'Event name' },
      { name: 'key', label: 'Event key', hint: 'Identifies the subject of the event, such as order-7. Jobs can wait for a specific key.' },
      { name: 'metadata', label: 'Metadata', hint: 'Example: country=DE' },
      { name: 'payload', label: 'Payload (JSON)', long: true },
    ],
    run: ({ name, key, metadata = '', payload }) =>
      act(async () => {
        const event = { id, name, key, metadata: readPairs(metadata), payload: typedPayload(payload) };
        const { existed, jobs, woken } = await write<{ existed?: boolean; jobs?: object[]; woken?: number }>('EventService/PublishEvent', event);
        return existed ? 'This event was already published.' : `Event published: ${counted(jobs?.length, 'job')} enqueued, ${counted(woken, 'waiting job')} unblocked.`;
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
            <May right="AUTOMATE"><button type="button" onClick={() => edit()}>Create a rule</button></May>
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
                    { head: 'Event', cell: (rule) => <><code>{rule.event}</code> {rule.filter && <span class="faint">if {pairs(rule.filter)}</span>}</> },
                    { head: 'Enqueues', cell: (rule) => <To page="jobs" query={{ kind: rule.job.kind, origin: 'event' }}>{rule.job.kind}</To> },
                    { head: 'Matches', cell: (rule) => count(rule.matched), n: true },
                    { head: 'Last match', cell: (rule) => ago(rule.matchedAt), n: true, wide: true },
                    {
                      head: '',
                      n: true,
                      cell: (rule) => (
                        <May right="AUTOMATE">
                          <span class="buttons">
                            <button type="button" onClick={() => edit(rule)}>Edit</button>
                            <button type="button" onClick={() => remove(rule)}>Delete</button>
                          </span>
                        </May>
                      ),
                    },
                  ]}
                />
              ) : (
                <Empty title="No rules">A rule enqueues a job whenever an application publishes a matching event.</Empty>
              )}
              <Pages next={more && rules?.at(-1)?.name} />
            </>
          )}
        </Shown>
      </Card>
    </>
  );
};
