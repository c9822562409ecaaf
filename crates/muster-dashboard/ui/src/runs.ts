// Describes the runs of a job. A durable function runs again after each suspension or continuation, without using an attempt.

import { count } from './format';
import type { Attempt, Job } from './types';

/** Whether the job has runs that are not attempts of their own. */
export const hasRuns = (job: Job): boolean => Boolean(job.suspensions || job.generation);

export const runCount = (job: Job): number => (job.attemptHistory?.length ?? 0) + (job.attemptsLeftOut ?? 0);

/** Whether the run started the job's next generation. Such a run is stored as a success, and resets the job's attempts. */
export const hasContinued = (job: Job, run: Attempt): boolean =>
  Boolean(job.generation) && run.end === 'ATTEMPT_END_SUCCEEDED' && (run !== job.attemptHistory?.at(-1) || !job.attempts);

/** The runs of the current generation, to which the job's steps belong. */
export const currentRuns = (job: Job): Attempt[] => {
  const runs = job.attemptHistory ?? [];
  return runs.slice(runs.findLastIndex((run) => hasContinued(job, run)) + 1);
};

export const runTitle = (job: Job, run: Attempt): string => {
  if (!hasRuns(job)) return `Attempt ${run.number}`;
  const { attemptHistory: runs = [], attemptsLeftOut: dropped = 0 } = job;
  const index = runs.indexOf(run);
  // The cluster drops the oldest suspensions first, so the runs before the oldest remaining one have no known number.
  const isKnown = !index || !dropped || !job.suspensions || run === runs.at(-1) || runs.slice(1, index + 1).some((other) => other.suspended);
  return `${isKnown ? `Run ${count(index + 1 + (index && dropped))}` : 'Earlier run'}${run.number > 1 ? ` (attempt ${run.number})` : ''}`;
};
