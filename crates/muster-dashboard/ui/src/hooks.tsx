// The `on_failure` job of a job, and the choices that it requires of a redrive.

import type { ComponentChildren } from 'preact';
import { act, type ask, type Field } from './actions';
import { read, write } from './api';
import { ended } from './format';
import { JobLink, To } from './parts';
import { address, go } from './route';
import { restartPoints, stepRows } from './step-rows';
import type { Job, RedriveJobRequest, RedriveJobResponse } from './types';

/** Whether the job has finished in a way that enqueues its `on_failure` job. A replay that never ran has nothing to undo. */
export const hasEnqueuedHook = (job: Job): boolean =>
  Boolean(job.onFailure) &&
  ended(job.state) &&
  job.state !== 'JOB_STATE_SUCCEEDED' &&
  !(job.state === 'JOB_STATE_CANCELLED' && job.onCancel) &&
  !(job.metadata?.['muster-replay-of'] && !job.attemptHistory);

export const describeHook = (job: Job): ComponentChildren => {
  const kind = job.onFailureJob?.kind;
  if (hasEnqueuedHook(job)) return <>Enqueued <To page="job" query={{ id: job.onFailure }} title={job.onFailure}>{kind}</To></>;
  return kind && (ended(job.state) ? `${kind} was not enqueued` : `Enqueues ${kind}`);
};

/** Redrives one job and opens the new job. */
export const redriveAndOpen = (request: RedriveJobRequest): Promise<boolean> =>
  act(async (all) => {
    const { job, warnings = [] } = await write<RedriveJobResponse>('JobService/RedriveJob', request);
    all.push(...warnings);
    go(address('job', { id: job?.id }));
    return job?.existed ? 'The job had already been redriven, so nothing changed.' : 'Job redriven.';
  });

/** Returns the question for a job whose redrive failed with FAILURE_HANDLED. */
export const stepsQuestion = async (id: string): Promise<Parameters<typeof ask>[0]> => {
  const { job } = await read<{ job: Job }>('JobService/GetJob', { id });
  const rows = [...restartPoints(stepRows(job))];
  // The browser normalises white space in an option, so the choice is identified by its number.
  const options = [...rows.map(({ step }, index) => `Start from step ${index + 1}: ${step.name}`), 'Keep all completed steps'];
  return {
    title: 'Choose the steps to run again',
    text: <>The job’s failure hook <JobLink id={job.onFailure ?? ''} /> may have undone steps that a redrive would skip.</>,
    button: 'Redrive job',
    fields: [{ name: 'start', label: 'Steps', options, hint: 'The chosen step and all later ones run again, and later signals must be sent again. Keep the steps only if their effects still exist.' }],
    run: ({ start = '' }) => {
      const row = rows[Number(/\d+/.exec(start)?.[0]) - 1];
      return redriveAndOpen(row ? { id, fromStep: row.firstName } : { id, keepSteps: true });
    },
  };
};

const KEEP = 'Redrive them and keep their steps';

/** The field with which a redrive of several jobs sets `keep_steps`. */
export const KEEP_STEPS: Field = {
  name: 'hooked',
  label: 'Jobs with steps and a failure hook',
  options: ['Skip them', KEEP],
  hint: 'The hook may have undone their steps, which do not run again.',
};

export const keepsSteps = (values: Record<string, string>): true | undefined => values.hooked === KEEP || undefined;
