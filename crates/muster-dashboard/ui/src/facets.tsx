// The filters of the list of jobs. Their numbers come from the cluster's counters, so a million jobs cost no more than ten; where no counter
// fits the other filters, there is no number.

import { useState } from 'preact/hooks';
import { read } from './api';
import { findDead } from './dead';
import { count, ENDED, failure, LIVE, number, sum } from './format';
import { useLive } from './live';
import { findQueues } from './queues';
import { param, type Query, refine } from './route';
import type { Kind, Queue } from './types';

/** Filters as the address has them, and what people call them. */
export const FILTERS = { state: 'state', queue: 'queue', kind: 'kind', group: 'error group', origin: 'origin', parent: 'parent job', tag: 'tag', correlation: 'correlation ID', ended: 'finished within', from: 'finished from', to: 'finished before', stuck: 'possibly stuck', unread: 'unread signals', idempotency: 'idempotency key', unique: 'unique key', suffix: 'short ID', replayOf: 'replay of' };

const MINUTES: Record<string, number> = { '15 min': 15, '1 h': 60, '24 h': 1440, '7 d': 10_080 };

const states = (): string[] => param('state').split(',').filter(Boolean);

/** What `ListJobs` is asked for the filters of the address. */
export const request = () => {
  const minutes = MINUTES[param('ended')];
  return {
    queue: param('queue'),
    kind: param('kind'),
    tag: param('tag'),
    correlationId: param('correlation'),
    group: param('group'),
    parent: param('parent'),
    origin: `JOB_ORIGIN_${param('origin').toUpperCase() || 'UNSPECIFIED'}`,
    states: states().map((state) => `JOB_STATE_${state.toUpperCase()}`),
    suspectedStuck: Boolean(param('stuck')),
    unreadSignals: Boolean(param('unread')) || undefined,
    endedFrom: param('from') || (minutes ? new Date(Date.now() - minutes * 60_000).toISOString() : undefined),
    endedBefore: param('to') || undefined,
    idempotencyKey: param('idempotency'),
    uniqueKey: param('unique'),
    idSuffix: param('suffix'),
    replayOf: param('replayOf'),
  };
};

interface Option {
  value: string;
  label?: string;
  jobs?: number;
}

/** Options of one facet that are shown unasked, and when asked for more. */
const [FEW, MANY] = [9, 100];

const Facet = ({ title, name, options, choose }: { title: string; name: string; options: Option[]; choose?: (value: string) => Query }) => {
  const [most, setMost] = useState(FEW);
  const chosen = param(name).split(',');
  if (!options.length) return null;
  return (
    <div role="group" aria-label={title}>
      <h2>{title}</h2>
      {options.filter(({ value }, at) => at < most || chosen.includes(value)).map(({ value, label = value, jobs }) => (
        <button
          key={value}
          type="button"
          title={label}
          aria-pressed={chosen.includes(value)}
          onClick={() => refine(chosen.includes(value) ? { [name]: chosen.filter((one) => one !== value).join(',') } : { [name]: value, ...choose?.(value) })}
        >
          <span>{label}</span> {jobs !== undefined && <small>{count(jobs)}</small>}
        </button>
      ))}
      {options.length > FEW && most === FEW && <button type="button" class="faint" onClick={() => setMost(MANY)}>Show more</button>}
    </div>
  );
};

type Counters = Partial<Record<(typeof LIVE)[number], Queue['running']>>;

/** The states that a kind counts. */
const OF_KINDS = ['available', 'running'];

export const Facets = () => {
  const { queues = [] } = useLive('queues', findQueues).value ?? {};
  const { kinds = [] } = useLive('kinds', () => read<{ kinds?: Kind[] }>('KindService/ListKinds', { pageSize: 1000 }), { pause: 5000 }).value ?? {};
  const { groups = [] } = useLive('dead', findDead, { pause: 10_000 }).value ?? {};
  const only = (...names: string[]) => Object.keys(FILTERS).every((name) => names.includes(name) || !param(name));
  const within = (rows: Counters[], wanted: readonly string[], known: readonly string[]) =>
    wanted.length && wanted.every((state) => known.includes(state)) ? sum(rows, (row) => sum(wanted, (state) => row[state as keyof Counters])) : undefined;
  const inState = (state: string) => {
    if (only('state', 'queue')) return within(queues.filter(({ name }) => ['', name].includes(param('queue'))), [state], LIVE);
    return only('state', 'kind') ? within(kinds.filter(({ name }) => name === param('kind')), [state], OF_KINDS) : undefined;
  };
  const isEnd = (state: string) => ENDED.includes(state);
  // Filters that exclude each other give way to the one that was chosen last.
  return (
    <aside class="facets" aria-label="Filters">
      <Facet
        title="State"
        name="state"
        options={[...LIVE, ...ENDED].map((value) => ({ value, jobs: inState(value) }))}
        choose={(state) => ({ state: [...states(), state].join(','), group: '', stuck: '', ...(!isEnd(state) && { ended: '', from: '', to: '', unread: '' }) })}
      />
      <Facet title="Queue" name="queue" options={queues.map((queue) => ({ value: queue.name, jobs: only('state', 'queue') ? within([queue], states(), LIVE) : undefined }))} />
      <Facet title="Kind" name="kind" options={kinds.map((kind) => ({ value: kind.name, jobs: only('state', 'kind') ? within([kind], states(), OF_KINDS) : undefined }))} />
      <Facet
        title="Error"
        name="group"
        options={groups
          .filter(({ kind }) => ['', kind].includes(param('kind')))
          .map((group) => ({ value: group.id, label: failure(group.error) || group.kind, jobs: only('state', 'kind', 'group') ? number(group.jobs) : undefined }))}
        choose={() => ({ state: '', stuck: '' })}
      />
      <Facet title="Finished within" name="ended" options={Object.keys(MINUTES).map((value) => ({ value }))} choose={() => ({ state: states().filter(isEnd).join(','), stuck: '', from: '', to: '' })} />
      <Facet title="Origin" name="origin" options={['api', 'schedule', 'event', 'parent', 'callback', 'redrive', 'replay', 'cancel', 'alert'].map((value) => ({ value, label: value === 'cancel' ? 'hook' : value }))} />
      <Facet title="Running" name="stuck" options={[{ value: 'yes', label: FILTERS.stuck }]} choose={() => ({ state: '', group: '', ended: '', from: '', to: '' })} />
    </aside>
  );
};
