// The steps, children and signals of a job, and the steps that a suspended job waits for.

import type { ComponentChildren, JSX } from 'preact';
import { useState } from 'preact/hooks';
import { may } from './api';
import type { Sentence } from './explain';
import { ago, bytes, clock, count, counted, ended, failure, millis, plain, revivable, span, sum } from './format';
import { decodedSize, decodeText, isEncrypted, jsonSource } from './json';
import { Card, Long, Pill, State, To, toneOf } from './parts';
import { currentRuns } from './runs';
import { redriveFromStep } from './step-actions';
import { backoffOf, isPending, restartPoints, stepKey, type StepRow, stepRows, type Try } from './step-rows';
import { AxisLabels, extent, type Period, type Segment, Track } from './time-axis';
import type { Attempt, Job, Payload, StepRecord, StepsWait } from './types';

/** The number of characters of a result that are shown until the user asks for all. */
const PREVIEW = 200;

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

const AwaitedStep = ({ step }: { step: StepRecord }): JSX.Element => {
  const backoff = backoffOf(step);
  return <span class="line"><code>{backoff?.name ?? step.name}</code>: {backoff ? `Try ${backoff.number + 1}` : describe(step)}{due(step)}</span>;
};

/** The reason why a suspended job is waiting. */
export const stepsWait = ({ remaining = 0, pending = 0, first = [], recheckAt, rechecks, linger, busy }: StepsWait): Sentence => ({
  title: `The handler is waiting for ${remaining < pending ? `${count(remaining)} of ` : ''}${counted(pending, 'step')}`,
  more: (
    <>
      {first.map((step) => <AwaitedStep key={stepKey(step)} step={step} />)}
      {pending > first.length && `${counted(pending - first.length, 'more step')} not shown`}
      {busy && <span class="line">The handler was still busy outside its steps: <code class="text">{busy}</code></span>}
      {recheckAt && <span class="line" title={clock(recheckAt)}>Even if no step completes, the job runs again {ago(recheckAt)} to recheck for other work.</span>}
      {rechecks && <span class="line">{counted(rechecks, 'recheck')} in a row found no new step.</span>}
      {linger && <span class="line">A run lingers for {span(millis(linger))} without step activity before it suspends the job.</span>}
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

/** A signal that has arrived, and that the handler has not received. */
const isUnread = (step: StepRecord): boolean => Boolean(step.unread || (step.signalNumber && !step.openedAt));

const isRetrying = ({ step, tries }: StepRow, job: Job): boolean => isPending(step) && tries.length > 0 && !ended(job.state);

const StepState = ({ row, job }: { row: StepRow; job: Job }): JSX.Element => {
  const { step } = row;
  if (isUnread(step)) return <Pill tone={step.unread ? 'warn' : 'calm'}>unread</Pill>;
  if (!isPending(step)) return <State of={step.childState && step.childState !== 'JOB_STATE_SUCCEEDED' ? step.childState : (step.state ?? '')} />;
  if (ended(job.state)) return <Pill tone="calm">not completed</Pill>;
  if (isRetrying(row, job)) return <Pill tone="warn">retrying</Pill>;
  return job.suspended && step.awaited ? <Pill tone="run">awaited</Pill> : <Pill tone="calm">pending</Pill>;
};

/** The end of everything that is still in progress. */
const lastMoment = (job: Job): number => (job.endedAt ? Date.parse(job.endedAt) : Date.now());

/** The period of a record, or nothing if it has no times. A function's start is derived from its duration. */
const recordSegment = (step: StepRecord | undefined, job: Job): Segment[] => {
  if (!step || !(step.openedAt ?? step.completedAt)) return [];
  const to = step.completedAt ? Date.parse(step.completedAt) : lastMoment(job);
  // A signal can arrive before the handler waits for it.
  const from = step.openedAt ? Math.min(to, Date.parse(step.openedAt)) : to - millis(step.duration);
  const isWait = Boolean(step.openedAt) && step.type !== 'STEP_TYPE_CHILD';
  if (isPending(step)) return [{ from, to, isWait, tone: ended(job.state) ? 'calm' : 'run' }];
  return [{ from, to, isWait, tone: step.type === 'STEP_TYPE_TIMER' || isUnread(step) ? 'calm' : toneOf(step.state) }];
};

const rowSegments = ({ step, tries }: StepRow, job: Job): Segment[] =>
  [...tries.map(({ backoff }) => backoff), ...tries.map(({ record }) => record), step].flatMap((record) => recordSegment(record, job));

const runSegment = ({ startedAt = '', endedAt, error }: Attempt, job: Job): Segment =>
  ({ from: Date.parse(startedAt), to: endedAt ? Date.parse(endedAt) : lastMoment(job), tone: error ? 'bad' : 'run' });

/** How long a function or child ran, or how long the handler waited. */
const timing = (step: StepRecord): string => {
  if (step.duration) return `, took ${span(millis(step.duration))}`;
  if (!step.openedAt || !step.completedAt) return '';
  return `, ${step.type === 'STEP_TYPE_CHILD' ? 'took' : 'waited'} ${span(Math.max(0, Date.parse(step.completedAt) - Date.parse(step.openedAt)))}`;
};

const Tries = ({ tries }: { tries: Try[] }): JSX.Element => {
  const [isOpen, setOpen] = useState(false);
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>{tries.length === 1 ? '1 failed try' : `${count(tries.length)} failed tries`}</summary>
      {isOpen && tries.map(({ number, record, backoff, isInherited }) => (
        <div key={record.name}>
          <small>Try {number}{isInherited && ' before the redrive'}{timing(record)}{backoff && timing(backoff).replace(',', ', then')}</small>
          <Outcome step={record} />
        </div>
      ))}
    </details>
  );
};

const Row = ({ row, job, axis, canRestart }: { row: StepRow; job: Job; axis?: Period; canRestart: boolean }): JSX.Element => {
  const { step, tries } = row;
  const segments = rowSegments(row, job);
  const period = extent(segments);
  const startedAt = period && new Date(period.from).toISOString();
  const backoff = tries.at(-1)?.backoff;
  return (
    <li>
      <div>
        <b>{step.name}</b> <StepState row={row} job={job} />
        <p>
          {describe(step)}
          <span title={step.completedAt && `Completed at ${clock(step.completedAt)}`}>{timing(step)}</span>
          {isPending(step) && !ended(job.state) && due(step)}
          {isRetrying(row, job) && backoff && isPending(backoff) && `, next try ${ago(backoff.until)}`}
        </p>
        {!step.unread && <Outcome step={step} />}
        {tries.length > 0 && <Tries tries={tries} />}
      </div>
      <div>
        {axis && <Track axis={axis} segments={segments} />}
        <small class="times">
          <time title={startedAt}>{clock(startedAt)}</time>
          {canRestart && <button type="button" class="quiet" aria-label={`Redrive from here: ${step.name}`} onClick={() => redriveFromStep(job.id, row)}>Redrive from here</button>}
        </small>
      </div>
    </li>
  );
};

const summary = (job: Job, rows: StepRow[]): string => {
  if (job.state !== 'JOB_STATE_SUCCEEDED') return `${count(rows.filter(({ step }) => !isPending(step)).length)} of ${count(rows.length)} completed`;
  const hasResults = job.steps || rows.some(({ step }) => !step.unread && (step.payload || step.result || step.resultJson !== undefined));
  return hasResults ? 'Results are retained' : 'Results are removed when a job succeeds, unless its kind or queue retains them';
};

const filterText = ({ step, tries }: StepRow): string => `${step.name} ${isUnread(step) ? 'unread' : plain(step.state)}${tries.length ? ' retried' : ''}`;

/** The job's runs, steps and children on one time axis. If only some steps are listed, the axis covers only those. */
export const Steps = ({ job }: { job: Job }): JSX.Element | null => {
  const all = stepRows(job);
  if (!all.length) return null;
  const restartable = restartPoints(job.timeline && revivable(job) && may('OPERATE') ? all : []);
  const runs = currentRuns(job).filter((run) => run.startedAt).map((run) => runSegment(run, job));
  return (
    <Card title="Steps" note={summary(job, all)}>
      <Long rows={all} name={filterText}>
        {(rows) => {
          const axis = extent([...rows.flatMap((row) => rowSegments(row, job)), ...(rows.length === all.length ? runs : [])]);
          return (
            <>
              {axis && (
                <div class="runs">
                  <div>
                    <b>Runs</b>
                    <p>{counted(runs.length, 'run')}{job.attemptsLeftOut ? ' shown' : job.generation && ' in this generation'}, {span(sum(runs, ({ from, to }) => to - from))} in total</p>
                  </div>
                  <div><AxisLabels axis={axis} /><Track axis={axis} segments={runs} /></div>
                </div>
              )}
              <ol class="steps">
                {rows.map((row) => <Row key={stepKey(row.step)} row={row} job={job} axis={axis} canRestart={restartable.has(row)} />)}
              </ol>
            </>
          );
        }}
      </Long>
    </Card>
  );
};

/** The signals that a finished job did not read, with their payloads. */
export const UnreadSignals = ({ job }: { job: Job }): JSX.Element | null => {
  const signals = job.timeline?.filter((step) => step.unread) ?? [];
  if (!signals.length) return null;
  const receiver = job.successor ?? job.redrivenAs;
  return (
    <Card title="Unread signals" note={receiver ? <To page="job" query={{ id: receiver }}>{job.successor ? 'Passed to the successor' : 'View the redriven job'}</To> : 'The job finished without reading them'}>
      <Long rows={signals} first={10} name={(step) => step.name ?? ''}>
        {(rows) => (
          <ol class="signals">
            {rows.map((step) => (
              <li key={stepKey(step)}>
                <b>{step.name}</b> <small>number {step.signalNumber}, arrived at {clock(step.completedAt)}</small>
                <Outcome step={step} />
              </li>
            ))}
          </ol>
        )}
      </Long>
    </Card>
  );
};
