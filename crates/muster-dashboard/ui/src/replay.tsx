// Replays jobs by ID, and replays or redrives all jobs that match a filter.

import type { JSX } from 'preact';
import { act, ask, complain } from './actions';
import { readFresh, write } from './api';
import { findDead } from './dead';
import { count, counted, ENDED, number, plain } from './format';
import type { JobFilter } from './gather';
import { KEEP_STEPS, keepsSteps } from './hooks';
import { Act, May } from './parts';
import { address, go } from './route';
import { formatTime } from './time';
import type { CountHistoryResponse, EndedJobs, Job, JobState, ReplayJobsResponse } from './types';

/** The number of IDs that one ReplayJobs call accepts. */
const IDS_PER_CALL = 100;

const REPLAY_EFFECT = 'Each replay is a new job with the same payload and options, so the handler’s side effects happen again. The originals do not change.';

/** Replays finished jobs after a confirmation. A single replay is opened. */
export const replayJobs = (jobs: Job[]): void =>
  ask({
    title: `Replay ${counted(jobs.length, 'job')}?`,
    text: REPLAY_EFFECT,
    button: `Replay ${counted(jobs.length, 'job')}`,
    run: () => {
      // The server keeps the order of ordering keys only within one call.
      const ids = jobs.toSorted((a, b) => Number(BigInt(a.firstSequence ?? 0) - BigInt(b.firstSequence ?? 0))).map((job) => job.id);
      const results: NonNullable<ReplayJobsResponse['jobs']> = [];
      const replayed = (): number => results.filter((result) => result.id).length;
      return act(async () => {
        for (let start = 0; start < ids.length; start += IDS_PER_CALL) {
          const response = await write<ReplayJobsResponse>('ReplayService/ReplayJobs', { ids: ids.slice(start, start + IDS_PER_CALL) });
          results.push(...(response.jobs ?? []));
        }
        const reason = results.find((result) => !result.id)?.message;
        if (!replayed()) throw new Error(reason);
        if (ids.length === 1) go(address('job', { id: results[0]?.id }));
        return `${counted(replayed(), 'job')} replayed${reason ? `; ${count(ids.length - replayed())} skipped (first reason: ${reason})` : ''}.`;
      }, replayed);
    },
  });

/** Counts the matching jobs, and returns the filter restricted to the jobs that were counted. */
const dryRun = async (filter: EndedJobs): Promise<{ jobs: EndedJobs; total: number }> => {
  let [total, pageToken, asOf]: [number, string | undefined, string | undefined] = [0, undefined, undefined];
  do {
    const segment: CountHistoryResponse = await readFresh('HistoryService/CountHistory', { jobs: filter, pageToken });
    total += number(segment.jobs);
    asOf ??= segment.asOf;
    pageToken = segment.nextPageToken;
  } while (pageToken);
  return { jobs: { ...filter, asOf }, total };
};

const describe = (jobs: EndedJobs): string =>
  [
    `${jobs.states?.map(plain).join(' or ')} jobs`,
    jobs.kind && `of kind ${jobs.kind}`,
    jobs.queue && `in queue ${jobs.queue}`,
    jobs.tag && `with the tag ${jobs.tag}`,
    jobs.correlationId && `with the correlation ID ${jobs.correlationId}`,
    jobs.group && 'with the selected error',
    (jobs.parent || jobs.origin !== 'JOB_ORIGIN_UNSPECIFIED') && 'with the selected origin',
    jobs.endedFrom && `that finished at or after ${formatTime(jobs.endedFrom)}`,
    jobs.endedBefore && `${jobs.endedFrom ? 'and' : 'that finished'} before ${formatTime(jobs.endedBefore)}`,
  ].filter(Boolean).join(' ');

const BULK = {
  Redrive: {
    method: 'DeadJobService/StartRedrive',
    states: ENDED.filter((state) => state !== 'succeeded'),
    defaultState: 'JOB_STATE_DEAD',
    effect: 'Each job is enqueued again as a new job with a full set of attempts. Jobs that were already redriven are not counted. Workflow steps, and children that a parent’s step owns, are counted but skipped.',
    progress: (): string => address('dead'),
  },
  Replay: {
    method: 'ReplayService/StartReplay',
    states: ENDED,
    defaultState: 'JOB_STATE_SUCCEEDED',
    effect: REPLAY_EFFECT,
    progress: (): string => address('jobs', { origin: 'replay' }),
  },
} as const;

type BulkAction = keyof typeof BULK;

/** The states to which a bulk action applies, of those that the filter selects. */
const bulkStates = (action: BulkAction, { states, group }: EndedJobs): JobState[] =>
  states?.length ? states.filter((state) => BULK[action].states.includes(plain(state))) : [group ? 'JOB_STATE_DEAD' : BULK[action].defaultState];

/** Counts the matching jobs, asks for confirmation, and starts a redrive or replay of no more than the counted jobs. */
const startBulk = async (action: BulkAction, filter: EndedJobs): Promise<void> => {
  const { method, effect, progress } = BULK[action];
  const groups = action === 'Redrive' && filter.group ? (await findDead().catch(() => undefined))?.groups : undefined;
  if (groups?.some(({ id, children }) => children && id === filter.group)) {
    return ask({ title: 'Nothing to redrive', text: 'These jobs are children whose failures were passed to their parents. Redrive the parents that did not succeed.', button: 'Close' });
  }
  const counting = await dryRun({ ...filter, states: bulkStates(action, filter), notRedriven: action === 'Redrive' }).catch(complain);
  if (!counting) return;
  const { jobs, total } = counting;
  if (!total) return ask({ title: `Nothing to ${action.toLowerCase()}`, text: `There are no ${describe(jobs)}${jobs.notRedriven ? ', other than jobs that were already redriven' : ''}.`, button: 'Close' });
  ask({
    title: `${action} ${counted(total, 'job')}?`,
    text: `This applies to ${describe(jobs)}. Jobs that finish after this count are not included. ${effect}`,
    button: `Start ${action.toLowerCase()}`,
    fields: [
      { name: 'limit', least: 1, label: 'Maximum number of jobs', hint: 'Leave empty to include all counted jobs.' },
      { name: 'rate', least: 1, label: 'Jobs per second', hint: 'Limits the load on downstream services. Leave empty for no limit.' },
      ...(action === 'Redrive' ? [KEEP_STEPS] : []),
    ],
    run: ({ limit, rate, ...values }) =>
      act(async () => {
        await write(method, { jobs, limit: Math.min(total, Number(limit) || total), rate: rate ? { count: Number(rate) } : undefined, keepSteps: keepsSteps(values) });
        go(progress());
        return `${action} started.`;
      }),
  });
};

/** The buttons that redrive or replay all jobs of a list. There are none if the list uses a filter that bulk actions do not support. */
export const BulkButtons = ({ filter }: { filter: JobFilter }): JSX.Element | null => {
  const { suspectedStuck, unreadSignals, idempotencyKey, uniqueKey, idSuffix, replayOf, ...jobs } = filter;
  if (suspectedStuck || unreadSignals || idempotencyKey || uniqueKey || idSuffix || replayOf) return null;
  const actions = (['Redrive', 'Replay'] as const).filter((action) => bulkStates(action, jobs).length);
  return <May right="OPERATE">{actions.map((action) => <Act key={action} run={() => startBulk(action, jobs)}>{action} matching jobs…</Act>)}</May>;
};
