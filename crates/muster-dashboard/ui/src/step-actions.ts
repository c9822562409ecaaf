// Actions on a durable function: send a signal, complete a timer, and redrive from a step.

import { act, ask } from './actions';
import { newId, readFresh, write } from './api';
import { redriveAndOpen } from './hooks';
import { isEncrypted, textPayload } from './json';
import { address, go } from './route';
import { backoffOf, type StepRow } from './step-rows';
import type { Job, RunJobsNowResponse, SignalJobResponse, StepRecord } from './types';

const pendingSteps = (job: Job, type: StepRecord['type']): StepRecord[] =>
  (job.timeline ?? []).filter((step) => step.type === type && step.state === 'STEP_STATE_PENDING');

/** The timer that RunJobsNow would complete: the earliest one that a suspended job waits for. */
export const nextTimer = (job: Job): StepRecord | undefined =>
  pendingSteps(job, 'STEP_TYPE_TIMER')
    .filter((step) => job.suspended && step.awaited)
    .toSorted((a, b) => Date.parse(a.until ?? '') - Date.parse(b.until ?? ''))[0];

export const completeTimer = (job: Job): void => {
  const timer = nextTimer(job);
  const [name, backoff] = [timer?.name, timer && backoffOf(timer)];
  ask({
    title: backoff ? `Try the step ${backoff.name} again now?` : `Complete the timer ${name} now?`,
    text: 'The handler continues as if the time had passed. This cannot be undone.',
    button: 'Complete timer',
    run: () =>
      act(async () => {
        // RunJobsNow names no timer, and the job may have reached another one since the dialog opened.
        const current = await readFresh<{ job: Job }>('JobService/GetJob', { id: job.id });
        const response = nextTimer(current.job)?.name === name ? await write<RunJobsNowResponse>('JobService/RunJobsNow', { ids: [job.id] }) : {};
        if (!response.changed) throw new Error('the job is no longer waiting for this timer');
        return 'Timer completed.';
      }),
  });
};

export const sendSignal = (job: Job): void => {
  const open = pendingSteps(job, 'STEP_TYPE_SIGNAL');
  const names = [...new Set([...open.filter((step) => step.awaited), ...open].map((step) => step.name))];
  // Submitting the form again after a lost response must not store a second signal.
  const signalId = newId();
  ask({
    title: 'Send a signal',
    text: `The job stores the signal until its handler receives it.${isEncrypted(job.payload) ? ' The dashboard cannot encrypt the payload.' : ''}`,
    button: 'Send',
    fields: [
      { name: 'name', label: 'Name', required: true, value: names[0], hint: names[0] && `The job is waiting for: ${names.slice(0, 10).join(', ')}` },
      { name: 'payload', label: 'Payload (JSON, optional)', long: true },
    ],
    run: ({ name, payload: text = '' }) =>
      act(async () => {
        if (text.trim()) JSON.parse(text);
        const payload = text.trim() ? textPayload(text, 'application/json') : undefined;
        const { jobId } = await write<SignalJobResponse>('JobService/SignalJob', { id: job.id, name, payload, signalId });
        if (jobId !== job.id) go(address('job', { id: jobId }));
        return 'Signal sent.';
      }),
  });
};

export const redriveFromStep = (id: string, { step, firstName }: StepRow): void =>
  ask({
    title: `Redrive from the step ${step.name}?`,
    text: 'The new job keeps only the earlier steps. This step and all later ones run again, so their side effects are repeated, and later signals must be sent again.',
    button: 'Redrive from this step',
    run: () => redriveAndOpen({ id, fromStep: firstName }),
  });
