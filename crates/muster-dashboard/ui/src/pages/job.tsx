// One job: its story, why it does not run, what it carries, and what can be done.

import type { ComponentChildren } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { cancelJobs, deleteJobs, enqueue, prioritise, redriveJobs, runJobsNow } from '../actions';
import { follow, may, read } from '../api';
import { debugJob, isInDebugMode } from '../debug';
import { outlook, reasons, type Sentence } from '../explain';
import { ago, backoff, between, bytes, capital, clock, count, counted, early, ended, failure, far, millis, pairs, part, percent, plain, priority, revivable, span } from '../format';
import { describeHook, hasEnqueuedHook } from '../hooks';
import { decodedSize, decodeText, formatJson, isEncrypted } from '../json';
import { isStartedBySignal, userLabels } from '../labels';
import { changes, useLive } from '../live';
import { Act, Bar, Card, Empty, type Fact, Facts, JobLink, Pill, Problem, State, Title, To, toneOf, WorkerLink } from '../parts';
import type { CallError } from '../refusal';
import { replayJobs } from '../replay';
import { address, param, tenant } from '../route';
import { hasContinued, hasRuns, runCount, runTitle } from '../runs';
import { completeTimer, nextTimer, sendSignal } from '../step-actions';
import { Steps, UnreadSignals } from '../steps';
import type { Attempt, Explanation, Job, Payload, Progress, Unique } from '../types';

/** Longest text that is shown unasked. */
const TEXT_MAX = 20_000;

/** The job and each change of it, while the page is seen. */
const useJob = (id: string): { job?: Job; error?: Error } => {
  const [state, setState] = useState<{ id: string; job?: Job; error?: Error }>({ id });
  const owner = tenant.value;
  // A dead job changes no more, but may be revived from here.
  const again = changes.value;
  useEffect(() => {
    let stop = new AbortController();
    const watch = async () => {
      const { signal } = stop;
      let over = false;
      let stored: Payload | undefined;
      const told = ({ job }: { job: Job }) => {
        over = ended(job.state);
        // A watch leaves out what lies in the object store.
        if (job.payload?.storedBytes) job.payload = stored ??= job.payload;
        if (!signal.aborted) setState({ id, job });
      };
      while (!signal.aborted) {
        try {
          told(await read<{ job: Job }>('JobService/GetJob', { id }));
          if (!over) await follow('JobService/WatchJob', { id }, told, signal);
          if (over) return;
        } catch (error) {
          if (signal.aborted) return;
          setState((old) => ({ id, job: old.id === id ? old.job : undefined, error: error as Error }));
          if (['not_found', 'invalid_argument', 'permission_denied', 'unauthenticated'].includes((error as CallError).code)) return;
        }
        // A watch may end before the job does.
        await new Promise((resolve) => setTimeout(resolve, 1000));
      }
    };
    const turn = () => {
      stop.abort();
      stop = new AbortController();
      if (!document.hidden) void watch();
    };
    document.addEventListener('visibilitychange', turn);
    turn();
    return () => {
      document.removeEventListener('visibilitychange', turn);
      stop.abort();
    };
  }, [id, owner, again]);
  return state.id === id ? state : {};
};

interface Event extends Sentence {
  at?: string;
  tone: string;
  log?: Attempt['log'];
  stackTrace?: string;
}

/** What brought the job. */
const origin = (job: Job): ComponentChildren => {
  const replayOf = job.metadata?.['muster-replay-of'];
  if (replayOf && job.origin === 'JOB_ORIGIN_REPLAY') return <>Replay of <JobLink id={replayOf} />.</>;
  if (job.origin === 'JOB_ORIGIN_ALERT') return <>As the notification of <To page="alerts">an alert rule</To></>;
  if (job.redrivenFrom) return <>Redrive of <JobLink id={job.redrivenFrom} />.</>;
  if (job.cancelledParent) return <>As a hook of <JobLink id={job.cancelledParent} />, which did not succeed.</>;
  if (job.parent && job.parentStep) return <>By the step {job.parentStep} of <JobLink id={job.parent} /></>;
  if (job.parent && isStartedBySignal(job)) return <>As the successor of <JobLink id={job.parent} />, with its unread signals</>;
  if (job.parent) return <>By the handler of <JobLink id={job.parent} /></>;
  if (job.origin === 'JOB_ORIGIN_CALLBACK') return <>As the callback of <To page="batch" query={{ id: job.metadata?.['muster-batch'] }}>a batch</To></>;
  if (job.origin === 'JOB_ORIGIN_EVENT') return <>By the rule <To page="events">{job.metadata?.['muster-rule']}</To>, for the event {job.metadata?.['muster-event']}</>;
  if (job.workflow) return <>As step {job.workflowJob} of <To page="workflow" query={{ id: job.workflow }}>a workflow</To></>;
  if (job.schedule) return <>By the schedule <To page="schedule" query={{ name: job.schedule }}>{job.schedule}</To>, for {clock(job.scheduledFor)}</>;
  return job.idempotencyKey && <>With the idempotency key {job.idempotencyKey}</>;
};

const ENDS: Record<string, [string, string]> = {
  ATTEMPT_END_SUCCEEDED: ['good', 'Succeeded'],
  ATTEMPT_END_FAILED: ['warn', 'Failed'],
  ATTEMPT_END_TIMED_OUT: ['warn', 'Timed out'],
  ATTEMPT_END_CRASHED: ['warn', 'The worker crashed or lost its connection'],
  ATTEMPT_END_HANDED_BACK: ['calm', 'The worker released the job'],
  ATTEMPT_END_SNOOZED: ['calm', 'The handler snoozed the job'],
  ATTEMPT_END_THROTTLED: ['calm', 'Throttled by a downstream service'],
  ATTEMPT_END_CANCELLED: ['calm', 'Cancelled'],
  ATTEMPT_END_GRACE_OVER: ['warn', 'Exceeded the cancellation grace period and lost its lease'],
  ATTEMPT_END_WORKER_LEFT: ['warn', 'The lease ended without a report from the worker'],
};

/** The tone and description of a finished attempt's outcome. */
export const outcome = ({ end, suspended }: Attempt): [string, string] =>
  suspended ? ['calm', 'Suspended to wait for steps'] : (ENDS[end ?? ''] ?? ['calm', 'Finished']);

const attempt = (one: Attempt, job: Job): Event => {
  const [tone, how] = hasContinued(job, one) ? ['good', 'Continued with a new payload'] : one.endedAt ? outcome(one) : ['run', 'Running'];
  const error = failure(one.error);
  const took = between(one.startedAt, one.endedAt);
  return {
    at: one.startedAt,
    log: one.log,
    stackTrace: one.error?.details,
    tone,
    title: <>{runTitle(job, one)}{one.worker && <> on <WorkerLink name={one.worker} node={one.nodeId} /></>}{one.nodeId && `, node ${one.nodeId}`}{one.build && `, build ${one.build}`}</>,
    more: <>{how}{took && ` after ${took}`}{error && <>: <code class="text">{error}</code></>}</>,
  };
};

const CANCELS: Record<string, string> = {
  CANCEL_OUTCOME_SUCCEEDED: 'Cancellation was requested, but the handler completed the job.',
  CANCEL_OUTCOME_UNKNOWN: 'The worker did not report the outcome of the last attempt, so its side effects may or may not have occurred.',
};

/** How to run a dead job again. */
const remedy = (job: Job): ComponentChildren => {
  if (job.workflow) return 'A workflow step cannot be redriven. The workflow’s page shows whether it can be retried.';
  if (!job.parent || !job.parentStep) return 'To run the job again, redrive it.';
  return <>If this failure also killed <To page="job" query={{ id: job.parent }}>the parent job</To>, redrive the parent, which starts this child again.</>;
};

const end = (job: Job): Event => {
  // What ended it may be no attempt's doing: a deadline, or a parent that failed.
  const cause = failure(job.error) !== failure(job.attemptHistory?.at(-1)?.error) && failure(job.error);
  return {
    at: job.endedAt,
    stackTrace: job.error?.details,
    tone: toneOf(job.state),
    title: capital(plain(job.state)),
    more: (
      <>
        {cause ? <code class="text line">{cause}</code> : job.state === 'JOB_STATE_EXPIRED' && 'The job did not start in time. '}
        {job.progress && job.state !== 'JOB_STATE_SUCCEEDED' && `Last reported progress: ${far(job.progress)}. `}
        {CANCELS[job.cancelOutcome ?? '']}
        {job.onCancel && job.state === 'JOB_STATE_CANCELLED' && <> The cancellation enqueued <JobLink id={job.onCancel} />.</>}
        {hasEnqueuedHook(job) && <span class="line">Its failure hook is <JobLink id={job.onFailure ?? ''} />.</span>}
        {job.successor && <> Its unread signals were passed to <JobLink id={job.successor} />.</>}
        {job.redrivenAs && <> Redriven as <JobLink id={job.redrivenAs} />.</>}
        {job.state === 'JOB_STATE_DEAD' && !job.redrivenAs && remedy(job)}
      </>
    ),
  };
};

/** What happened, in order. */
const story = (job: Job): Event[] => {
  const events: Event[] = [{ at: job.enqueuedAt, tone: 'good', title: 'Enqueued', more: origin(job) }];
  const [first, ...others] = job.attemptHistory ?? [];
  const error = failure(job.attemptError ?? job.error);
  if (first) events.push(attempt(first, job));
  // Of a job that ran before the upgrade from release 0.1 the last attempt is all that is known.
  else if (job.startedAt) events.push({ at: job.startedAt, tone: 'calm', title: `Attempt ${job.attempts ?? 1}`, more: error && <code class="text">{error}</code> });
  if (job.attemptsLeftOut) events.push({ tone: 'calm', title: `${counted(job.attemptsLeftOut, hasRuns(job) ? 'run' : 'attempt')} not shown`, more: job.suspensions ? 'Suspensions are omitted from anywhere below.' : undefined });
  events.push(...others.map((one) => attempt(one, job)));
  if (job.cancelAsked && !ended(job.state)) {
    events.push({ tone: 'warn', title: 'Cancellation requested', more: job.cancelUntil && `If the handler does not stop, the job loses its lease ${ago(job.cancelUntil)}.` });
  }
  if (ended(job.state)) events.push(end(job));
  else if (job.error?.details && !events.some((event) => event.stackTrace === job.error?.details)) {
    events.push({ tone: 'warn', title: 'Latest error', more: <code class="text">{failure(job.error)}</code>, stackTrace: job.error?.details });
  }
  return events;
};

/** What a handler logged. It stays at its end as lines come, unless somebody has scrolled back. */
const Log = ({ of: { before, lines = [] }, open }: { of: NonNullable<Attempt['log']>; open: boolean }) => (
  <details open={open}>
    <summary>Log, {counted(lines.length, 'line')}{Number(before) > 0 && ` (${counted(before, 'earlier line')} discarded)`}</summary>
    <div class="log" tabIndex={0}>
      <div>{lines.map((line) => <code class="text line"><span class="faint">{clock(line.at).replace(/^\S{10} /, '')}</span> {line.text}</code>)}</div>
    </div>
  </details>
);

const Story = ({ events }: { events: Event[] }) => (
  <ol class="story">
    {events.map((step, at) => (
      <li key={at}>
        <time title={step.at}>{clock(step.at)}</time>
        <i class={step.tone} />
        <div>
          <b>{step.title}</b>
          {step.more && <p>{step.more}</p>}
          {step.stackTrace && (
            <details>
              <summary>Stack trace</summary>
              <pre tabIndex={0}>{step.stackTrace}</pre>
            </details>
          )}
          {step.log && <Log of={step.log} open={step === events.findLast((event) => event.log)} />}
        </div>
      </li>
    ))}
  </ol>
);

/** How far it is, and when it may end. */
const Far = ({ job, progress }: { job: Job; progress: Progress }) => {
  const done = part(progress);
  return (
    <div class="also">
      {done !== undefined && <Bar part={done} label={`${percent(done)} done`} />}
      <p>
        {far(progress)}
        {done !== undefined && ` (${percent(done)})`}
        {progress.message && `: ${progress.message}`}
        {job.state === 'JOB_STATE_RUNNING' && job.expectedEnd && <span class="line">The job {Date.parse(job.expectedEnd) < Date.now() ? 'was' : 'is'} expected to finish {ago(job.expectedEnd)}.</span>}
      </p>
    </div>
  );
};

/** Why it does not run now, asked while it waits. */
const Now = ({ job }: { job: Job }) => {
  const told = useLive(`explain ${job.id} ${job.state}`, () => read<Explanation>('JobService/ExplainJob', { id: job.id }));
  if (!told.value) return <Card>{told.error ? <Problem error={told.error} /> : <div class="state loading">Loading…</div>}</Card>;
  const found = reasons(told.value);
  const isHealthy = job.state === 'JOB_STATE_RUNNING' || job.suspended;
  const tone = isHealthy ? 'run' : 'warn';
  const next = outlook(told.value);
  return (
    <Card title={isHealthy ? 'Status' : 'Why this job is waiting'} note="Live">
      <div class="why">
        {found.map((reason, at) => (
          <div key={at} class={at ? 'also' : tone}>
            {reason.help && <span class="help">{reason.help}</span>}
            <b>{reason.title}</b>
            {reason.more && <p>{reason.more}</p>}
          </div>
        ))}
        {job.suspectedStuck && <div class="warn"><b>This job may be stuck</b><p>It has been running for more than ten times the average for its kind.</p></div>}
        {job.progress && <Far job={job} progress={job.progress} />}
        {next && <p>{next}</p>}
      </div>
    </Card>
  );
};

const Content = ({ title, json, data, kind }: { title: string; json?: unknown; data?: string; kind?: string }) => {
  const [whole, setWhole] = useState(false);
  const text = json !== undefined ? formatJson(json) : decodeText(data);
  const shown = text ?? 'Binary data cannot be displayed.';
  return (
    <Card title={title} note={json !== undefined ? 'JSON' : `${kind || 'bytes'} · ${bytes(decodedSize(data))}`}>
      <pre tabIndex={0}>{whole ? shown : shown.slice(0, TEXT_MAX)}</pre>
      {shown.length > TEXT_MAX && !whole && (
        <div class="foot">
          <button type="button" onClick={() => setWhole(true)}>
            Show all
          </button>
        </div>
      )}
    </Card>
  );
};

/** The payload, or why it cannot be read here. */
const Carried = ({ name, payload: { json, data, contentType, encoding, storedBytes } }: { name: string; payload: Payload }) => {
  const hidden = (title: string, why: string) => <Card title={name} note={bytes(storedBytes ?? decodedSize(data))}><Empty title={title}>{why}</Empty></Card>;
  if (isEncrypted({ contentType })) return hidden('Encrypted', 'Only clients that have the encryption key can read this payload.');
  if (encoding) return hidden('Compressed', 'The dashboard cannot display compressed payloads.');
  if (json !== undefined || data) return <Content title={name} json={json} data={data} kind={contentType} />;
  return storedBytes ? hidden('Payload unavailable', 'The payload is in the object store, which is not responding.') : null;
};

const unique = ({ key, until, holdFor, onConflict }: Unique): string => {
  const held = holdFor ? `for ${span(millis(holdFor))}` : `until ${plain(until) || 'finished'}`;
  return `${key}, held ${held}; on conflict: ${plain(onConflict) || 'reject'}`;
};

/** Metadata by which jobs are found. */
const FOUND_BY: Record<string, string> = { tags: 'tag', correlation_id: 'correlation' };

const metadata = ([name, value]: [string, string]): Fact => {
  const filter = FOUND_BY[name];
  if (!filter) return [name, value];
  const values = name === 'tags' ? value.split(',').map((tag) => tag.trim()) : [value];
  return [capital(plain(name)), values.map((one) => <To key={one} class="line" page="jobs" query={{ [filter]: one }}>{one}</To>)];
};

/** All options that it was given. */
const facts = (job: Job): Fact[] => [
  ['Kind', <><To page="kind" query={{ name: job.kind }}>{job.kind}</To> version {job.schemaVersion ?? 1}</>],
  ['Queue', <To page="queue" query={{ name: job.queue }}>{job.queue}</To>],
  ['Tenant', job.tenant],
  ['Enqueued by', job.enqueuedBy],
  ['Parent job', job.parent && job.parentStep && <><JobLink id={job.parent} />, step {job.parentStep}</>],
  ['Hook of', job.cancelledParent && <JobLink id={job.cancelledParent} />],
  ['Successor', job.successor && <JobLink id={job.successor} />],
  ['Batch', job.batch && <To page="batch" query={{ id: job.batch }} class="id">{job.batch}</To>],
  ['Event', job.waitFor && [job.waitFor.name, job.waitFor.key].filter(Boolean).join(' with key ')],
  ['Priority', priority(job.priority)],
  ['Generation', job.generation && `${count(job.generation)} (continued ${counted(job.generation, 'time')})`],
  ['Runs', hasRuns(job) && count(runCount(job))],
  ['Attempts', <>{count(job.attempts)} of {count(job.maxAttempts)}{hasRuns(job) && <> used <small class="line">Runs that suspend or continue the job use none</small></>}</>],
  ['Suspensions', job.suspensions && count(job.suspensions)],
  ['Worker crashes', job.crashes && `${count(job.crashes)} of ${count(job.maxCrashes)}`],
  ['Requeued without a result', job.returns && `${counted(job.returns, 'time')} in a row`],
  ['Retry backoff', job.backoff && backoff(job.backoff)],
  ['Attempt timeout', job.attemptTimeout && span(millis(job.attemptTimeout))],
  ['On attempt timeout', job.failOnTimeout && 'Fails without a retry'],
  ['Heartbeat timeout', job.heartbeatTimeout && span(millis(job.heartbeatTimeout))],
  ['Deadline', clock(job.deadline)],
  ['Scheduled for', clock(job.runAt)],
  ['Expires if not started within', job.expiresIn && span(millis(job.expiresIn))],
  ['Slots', (job.slots ?? 1) > 1 && count(job.slots)],
  ['Cost', (job.cost ?? 1) > 1 && counted(job.cost, 'token')],
  ['Unique key', job.unique && unique(job.unique)],
  ['Idempotency key', job.idempotencyKey],
  ['Ordering key', job.orderingKey && `${job.orderingKey}${plain(job.orderingPolicy) === 'strict' ? ', strict' : ''}`],
  [
    'Limit keys',
    job.limitKeys?.map(({ key, cost = 1 }) => (
      <span key={key} class="line"><To page="limit" query={{ level: 'key', name: key }}>{key}</To>{cost > 1 && `, ${counted(cost, 'token')}`}</span>
    )),
  ],
  ['Required labels', userLabels(job)],
  ['Preferred labels', pairs(job.preferredLabels)],
  ['Child jobs', job.startedAt && <To page="jobs" query={{ parent: job.id }}>View jobs</To>],
  ['Replays', ended(job.state) && <To page="jobs" query={{ kind: job.kind, replayOf: job.id }}>View replays</To>],
  ['On cancellation', job.onCancel && job.state !== 'JOB_STATE_CANCELLED' && <>Enqueues <span class="id">{job.onCancel}</span></>],
  ['On failure', describeHook(job)],
  ...Object.entries(job.metadata ?? {}).filter(([name]) => !name.startsWith('muster-')).map(metadata),
];

export const JobPage = () => {
  const id = param('id');
  const { job, error } = useJob(id);
  if (!id) return <Empty title="No job selected">Press / and enter a job ID.</Empty>;
  if (!job) {
    return (
      <>
        <Title>Job</Title>
        <Card>{error ? <Problem error={error} /> : <div class="state loading">Loading…</div>}</Card>
      </>
    );
  }
  const live = !ended(job.state);
  return (
    <>
      <div class="crumbs">
        <To page="jobs">Jobs</To> / <To page="jobs" query={{ queue: job.queue }}>{job.queue}</To>
        {job.group && <> / <To page="dead" query={{ group: job.group }}>Jobs with the same error</To></>}
      </div>
      <Title
        side={
          <>
            {live && may('OPERATE') && <button type="button" onClick={() => prioritise([job], priority(job.priority))}>Change priority</button>}
            {live && may('OPERATE') && !isInDebugMode(job) && <button type="button" onClick={() => debugJob(job)}>Debug</button>}
            {live && may('CANCEL') && !job.cancelAsked && <button type="button" onClick={() => cancelJobs([job])}>Cancel</button>}
            {live && may('ENQUEUE') && <button type="button" onClick={() => sendSignal(job)}>Send signal</button>}
            {nextTimer(job) && may('OPERATE') && <button type="button" onClick={() => completeTimer(job)}>Run now</button>}
            {early(job) && may('OPERATE') && <button type="button" class="first" onClick={() => runJobsNow([job])}>Run now</button>}
            {!live && may('OPERATE') && <button type="button" onClick={() => deleteJobs([job], address('jobs'))}>Delete</button>}
            {!live && may('ENQUEUE') && <button type="button" onClick={() => enqueue(job)}>Enqueue a copy</button>}
            {!live && may('OPERATE') && <button type="button" onClick={() => replayJobs([job])}>Replay</button>}
            {revivable(job) && may('OPERATE') && (
              <Act first run={() => redriveJobs([job])}>
                Redrive
              </Act>
            )}
          </>
        }
      >
        {job.kind} <State of={job.suspended ? 'suspended' : job.state} /> {isInDebugMode(job) && <Pill tone="run">debug mode</Pill>} <span class="id">{job.id}</span>
      </Title>
      {error && <p class="aside warn" role="alert">Could not refresh: {error.message}</p>}
      <div class="two">
        <div class="column">
          {live && <Now job={job} />}
          <UnreadSignals job={job} />
          <Steps job={job} />
          <Card title="Timeline" note={`Enqueued ${ago(job.enqueuedAt)}`}>
            <Story events={story(job)} />
          </Card>
          {job.checkpoint && <Content title="Checkpoint" data={job.checkpoint} />}
          {(job.resultJson !== undefined || job.result) && <Content title="Result" json={job.resultJson} data={job.result} />}
        </div>
        <div class="column">
          <Card title="Details">
            <Facts of={facts(job)} />
          </Card>
          {job.dataWithheld && (
            <Card title="Payload">
              <Empty title="Hidden">Either your role cannot read payloads and results, or this node has lost contact with the leader.</Empty>
            </Card>
          )}
          {job.payload && <Carried name="Payload" payload={job.payload} />}
          {job.event?.payload && <Carried name={`Event ${job.event.name}`} payload={job.event.payload} />}
        </div>
      </div>
    </>
  );
};
