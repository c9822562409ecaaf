// The steps, children and signals of a job, and the steps that a suspended job waits for.

import type { ComponentChildren, JSX } from 'preact';
import { useState } from 'preact/hooks';
import { may } from './api';
import type { Sentence } from './explain';
import { ago, between, bytes, clock, count, counted, ended, failure, plain, revivable } from './format';
import { decodedSize, decodeText, isEncrypted, jsonSource } from './json';
import { Card, Long, Pill, State, To, toneOf } from './parts';
import { redriveFromStep } from './step-actions';
import type { Job, Payload, StepRecord, StepsWait } from './types';

/** The number of characters of a result that are shown until the user asks for all. */
const PREVIEW = 200;

const isPending = (step: StepRecord): boolean => step.state === 'STEP_STATE_PENDING';

const stepKey = (step: StepRecord): string => `${step.signalNumber ?? 0} ${step.name}`;

/** The step's type and what it waits for. */
const describe = (step: StepRecord): ComponentChildren => {
  switch (step.type) {
    case 'STEP_TYPE_TIMER':
      return 'Timer';
    case 'STEP_TYPE_EVENT':
      return `Event ${step.event}${step.eventKey ? ` with key ${step.eventKey}` : ''}`;
    case 'STEP_TYPE_SIGNAL':
      return `Signal number ${step.signalNumber}`;
    case 'STEP_TYPE_CHILD':
      return <>{step.detached ? 'Detached child' : 'Child'} job <To page="job" query={{ id: step.childId }} title={step.childId}>{step.childKind}</To></>;
    default:
      return 'Function';
  }
};

const due = (step: StepRecord): ComponentChildren =>
  step.until && <span title={clock(step.until)}>, {step.type === 'STEP_TYPE_TIMER' ? 'due' : 'times out'} {ago(step.until)}</span>;

/** The reason why a suspended job is waiting. */
export const stepsWait = ({ remaining = 0, pending = 0, first = [] }: StepsWait): Sentence => ({
  title: `The handler is waiting for ${remaining < pending ? `${count(remaining)} of ` : ''}${counted(pending, 'step')}`,
  more: (
    <>
      {first.map((step) => <span key={stepKey(step)} class="line"><code>{step.name}</code>: {describe(step)}{due(step)}</span>)}
      {pending > first.length && `${counted(pending - first.length, 'more step')} not shown`}
    </>
  ),
});

/** The text of a result or payload, or the reason why it cannot be displayed. */
const displayed = (payload: Payload): string => {
  if (isEncrypted(payload)) return 'Encrypted';
  if (payload.encoding) return 'Compressed';
  if (payload.json !== undefined) return jsonSource(payload.json);
  return decodeText(payload.data) ?? `${bytes(decodedSize(payload.data))} of binary data`;
};

const Outcome = ({ step }: { step: StepRecord }): JSX.Element | null => {
  const [isWhole, setWhole] = useState(false);
  const text = failure(step.error) || displayed(step.payload ?? { json: step.resultJson, data: step.result });
  if (!text) return null;
  if (isWhole) return <pre tabIndex={0}>{text}</pre>;
  return (
    <p>
      <code class="text">{text.slice(0, PREVIEW)}</code>
      {text.length > PREVIEW && <>… <button type="button" class="quiet" onClick={() => setWhole(true)}>Show all</button></>}
    </p>
  );
};

const StepState = ({ step, job }: { step: StepRecord; job: Job }): JSX.Element => {
  if (!isPending(step)) return <State of={step.childState && step.childState !== 'JOB_STATE_SUCCEEDED' ? step.childState : (step.state ?? '')} />;
  if (ended(job.state)) return <Pill tone="calm">not completed</Pill>;
  return job.suspended && step.awaited ? <Pill tone="run">awaited</Pill> : <Pill tone="calm">pending</Pill>;
};

const Row = ({ step, job, canRestart }: { step: StepRecord; job: Job; canRestart: boolean }): JSX.Element => {
  const at = step.openedAt ?? step.completedAt;
  const duration = between(step.openedAt, step.completedAt);
  return (
    <li>
      <time title={at}>{clock(at)}</time>
      <i class={toneOf(step.state)} />
      <div>
        {canRestart && (!step.signalNumber || step.openedAt) && <button type="button" class="quiet" aria-label={`Redrive from here: ${step.name}`} onClick={() => redriveFromStep(job.id, step.name)}>Redrive from here</button>}
        <b>{step.name}</b> <StepState step={step} job={job} />
        <p>
          {describe(step)}
          {duration && <span title={`Completed at ${clock(step.completedAt)}`}>, waited {duration}</span>}
          {isPending(step) && !ended(job.state) && due(step)}
        </p>
        <Outcome step={step} />
      </div>
    </li>
  );
};

/** The job's timeline with the results of its functions. A node of release 0.3 sends only those results. */
const records = ({ timeline, steps = [] }: Job): StepRecord[] => {
  const results = new Map(steps.map(({ name, result }) => [name, result]));
  if (!timeline) return steps.map((step) => ({ ...step, state: 'STEP_STATE_SUCCEEDED' }));
  return timeline.map((step) => (step.type === 'STEP_TYPE_FUNCTION' ? { ...step, result: results.get(step.name) } : step));
};

export const Steps = ({ job }: { job: Job }): JSX.Element | null => {
  const steps = records(job);
  if (!steps.length) return null;
  const canRedrive = Boolean(job.timeline) && revivable(job) && may('OPERATE');
  // `from_step` selects the step that has the name, or else the first signal that has it.
  const byName = new Map(steps.toSorted((a, b) => (b.signalNumber ?? 0) - (a.signalNumber ?? 0)).map((step) => [step.name, step]));
  const pending = steps.filter(isPending).length;
  return (
    <Card title="Steps" note={job.state === 'JOB_STATE_SUCCEEDED' ? 'Results are removed when a job succeeds' : `${count(steps.length - pending)} of ${count(steps.length)} completed`}>
      <Long rows={steps} name={(step) => `${step.name} ${plain(step.state)}`}>
        {(rows) => (
          <ol class="story steps">
            {rows.map((step) => <Row key={stepKey(step)} step={step} job={job} canRestart={canRedrive && byName.get(step.name) === step} />)}
          </ol>
        )}
      </Long>
    </Card>
  );
};
