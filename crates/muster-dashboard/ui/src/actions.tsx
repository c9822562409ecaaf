// Changes: asked for first when they touch much or cannot be undone, and told how they ended.

import { signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { newId, readFresh, UNKNOWN, write } from './api';
import { affectsOthers } from './combined';
import { capital, count, counted, number, priority } from './format';
import { gather } from './gather';
import { KEEP_STEPS, keepsSteps, stepsQuestion } from './hooks';
import { formatJson, typedPayload } from './json';
import { changed } from './live';
import { Act, May, To } from './parts';
import { Resume } from './pauses';
import type { CallError } from './refusal';
import { address, go, param, route } from './route';
import type { CountHistoryResponse, DeadGroup, EndedJobs, Job, RedriveJobResponse, RedriveWarning } from './types';
import { warningTexts } from './warnings';

/** What is asked now. */
const question = signal<Question | undefined>(undefined);

/** The last change, in a sentence. */
const notice = signal<{ text: string; bad?: boolean } | undefined>(undefined);

const tell = (text: string, bad = false): void => {
  const said = { text, bad };
  notice.value = said;
  if (!bad) {
    setTimeout(() => {
      if (notice.value === said) notice.value = undefined;
    }, 6000);
  }
};

/** Says why something could not be fetched. */
export const complain = (error: unknown): void => tell((error as Error).message, true);

export const Notice = () =>
  notice.value && !question.value ? (
    <div class={`notice ${notice.value.bad ? 'bad' : ''}`} role={notice.value.bad ? 'alert' : 'status'}>
      {notice.value.text}
      <button type="button" aria-label="Close" onClick={() => (notice.value = undefined)}>
        ×
      </button>
    </div>
  ) : null;

const why = (error: unknown): string => {
  const { code, message } = error as CallError;
  if (error instanceof SyntaxError) return `The payload is not valid JSON: ${message}`;
  return UNKNOWN.includes(code) ? `The request may or may not have been applied: ${message}` : `The request failed: ${message}`;
};

/**
 * Runs an action, reports its outcome and refreshes the page. Returns whether it succeeded. If an action of several calls fails,
 * `completed` returns the number of jobs that it had already changed. If the action adds `warnings`, its notice stays open.
 */
export const act = async (work: (warnings: RedriveWarning[]) => Promise<string>, completed = (): number => 0): Promise<boolean> => {
  let done = true;
  try {
    const warnings: RedriveWarning[] = [];
    tell([await work(warnings), ...warningTexts(warnings)].join(' '), warnings.length > 0);
  } catch (error) {
    done = false;
    tell(`${completed() ? `The action stopped after it was applied to at least ${counted(completed(), 'job')}. ` : ''}${why(error)}`, true);
  }
  changed();
  return done;
};

/** A change of one call. */
export const change = (name: string, request: object, done: string): Promise<boolean> =>
  act(async () => {
    await write(name, request);
    return done;
  });

export interface Field {
  name: string;
  label: string;
  value?: string;
  hint?: string;
  /** One of these; else any text. */
  options?: string[];
  /** Several lines. */
  long?: boolean;
  /** A number from this one on, or nothing. It is whole if this is. */
  least?: number;
  /** The maximum of a number. */
  most?: number;
  /** Allows a number to have any precision. */
  step?: 'any';
  required?: boolean;
}

interface Question {
  title: string;
  text?: ComponentChildren;
  button: string;
  fields?: Field[];
  /**
   * Returns whether the action succeeded; if not, the dialog stays open. `edits` holds only the fields that the user changed. A form
   * for existing settings must save only those, because another user may have changed the rest since the form opened.
   */
  run?: (values: Record<string, string>, edits: Record<string, string>) => Promise<boolean>;
}

/** Asks before something is done, also for what else it needs. */
export const ask = (wanted: Question): void => {
  notice.value = undefined;
  question.value = wanted;
};

const formValues = (form?: HTMLFormElement | null): Record<string, string> => Object.fromEntries(new FormData(form ?? undefined)) as Record<string, string>;

export const Dialog = () => {
  const initial = useRef<Record<string, string>>({});
  const dialog = useRef<HTMLDialogElement>(null);
  const [busy, setBusy] = useState(false);
  const asked = question.value;
  useEffect(() => {
    initial.current = formValues(dialog.current?.querySelector('form'));
    if (asked) dialog.current?.showModal();
  }, [asked]);
  const close = () => (question.value = undefined);
  // A question is about the page, and the tenant, on which it was asked.
  useEffect(() => route.subscribe(close), []);
  if (!asked) return null;
  const submit = async (event: SubmitEvent) => {
    event.preventDefault();
    const values = formValues(event.currentTarget as HTMLFormElement);
    const edits = Object.fromEntries(Object.entries(values).filter(([name, value]) => value !== initial.current[name]));
    setBusy(true);
    const done = !asked.run || (await asked.run(values, edits));
    setBusy(false);
    if (done) close();
  };
  return (
    <dialog key={asked.title} ref={dialog} onClose={close} aria-label={asked.title}>
      <form onSubmit={submit}>
        <h2>{asked.title}</h2>
        {asked.text && <p>{asked.text}</p>}
        {asked.fields?.map((field) => (
          <label key={field.name}>
            {field.label}
            {field.options ? (
              <select name={field.name}>
                {field.options.map((option) => (
                  <option key={option} selected={option === field.value}>
                    {option}
                  </option>
                ))}
              </select>
            ) : field.long ? (
              <textarea name={field.name} rows={6} spellcheck={false} defaultValue={field.value} />
            ) : field.least !== undefined ? (
              <input name={field.name} type="number" min={field.least} max={field.most} step={field.step ?? (field.least % 1 || 1)} required={field.required} defaultValue={field.value} autoComplete="off" />
            ) : (
              <input name={field.name} required={field.required} defaultValue={field.value} autoComplete="off" />
            )}
            {field.hint && <small>{field.hint}</small>}
          </label>
        ))}
        {notice.value?.bad && (
          <p class="aside bad" role="alert">
            {notice.value.text}
          </p>
        )}
        <div class="buttons">
          {asked.run && (
            <button type="button" onClick={close}>
              Go back
            </button>
          )}
          <button type="submit" class="first" disabled={busy}>
            {busy ? 'Working…' : asked.button}
          </button>
        </div>
      </form>
    </dialog>
  );
};

/** What was typed, or nothing. The node says what is wrong with it. */
const given = (text: string | undefined): string | undefined => text?.trim() || undefined;

/** Ids, as many as one call takes. */
const parts = (jobs: Job[]): string[][] =>
  Array.from({ length: Math.ceil(jobs.length / 1000) }, (_, at) => jobs.slice(at * 1000, (at + 1) * 1000).map((job) => job.id));

/** Calls under way at once. */
const AT_ONCE = 8;

/** Makes one call per job and stops at the first error that is not specific to a job. Returns the reasons why jobs were skipped. */
const each = async <T,>(jobs: T[], work: (job: T) => Promise<void>, atOnce = AT_ONCE): Promise<string[]> => {
  const left = jobs.slice();
  const skipped: string[] = [];
  const one = async () => {
    for (let job = left.shift(); job; job = left.shift()) {
      await work(job).catch((error: CallError) => {
        if (['failed_precondition', 'not_found'].includes(error.code)) return void skipped.push(error.message);
        left.length = 0;
        throw error;
      });
    }
  };
  await Promise.all(Array.from({ length: atOnce }, one));
  return skipped;
};

/** The outcome of a cancellation. Running jobs are cancelled only when their workers stop them. */
export const cancelSummary = (cancelled = 0, running = 0): string =>
  `${counted(cancelled, 'job')} cancelled${running ? `; cancellation requested for ${counted(running, 'running job')}` : ''}.`;

const skipSummary = (jobs: number, reason: string | undefined): string => (jobs ? `; ${count(jobs)} skipped${reason ? ` (first reason: ${reason})` : ''}` : '');

export const cancelJobs = (jobs: Job[]): void =>
  ask({
    title: `Cancel ${counted(jobs.length, 'job')}?`,
    text: 'Waiting jobs are cancelled immediately, and workers are asked to stop running jobs. This cannot be undone.',
    button: `Cancel ${counted(jobs.length, 'job')}`,
    fields: jobs.some((job) => job.state === 'JOB_STATE_RUNNING')
      ? [{ name: 'grace', least: 0, label: 'Grace period for running jobs (seconds)', hint: 'A job that is still running after this period loses its lease. The default is the grace period of the kind or queue, or else the attempt timeout.' }]
      : [],
    run: ({ grace }) => {
      let done = 0;
      let told = 0;
      return act(async () => {
        for (const ids of parts(jobs)) {
          const request = { ids, grace: given(grace) && `${given(grace)}s` };
          const answer = await write<{ cancelled?: number; running?: number }>('JobService/CancelJobs', request);
          done += answer.cancelled ?? 0;
          told += answer.running ?? 0;
        }
        return cancelSummary(done, told);
      }, () => done + told);
    },
  });

const redrive = async (jobs: Pick<Job, 'id' | 'firstSequence'>[], keepSteps?: boolean): Promise<boolean> => {
  // Jobs with an ordering key are redriven one at a time, in the order of their original enqueue.
  const sorted = jobs.slice().sort((a, b) => Number(BigInt(a.firstSequence ?? 0) - BigInt(b.firstSequence ?? 0)));
  const atOnce = jobs.some((job) => job.firstSequence) ? 1 : AT_ONCE;
  let revived = 0;
  let before = 0;
  let followUp: Question | undefined;
  const done = await act(async (all) => {
    const skipped = await each(sorted, async ({ id }) => {
      const { job, warnings = [] } = await write<RedriveJobResponse>('JobService/RedriveJob', { id, keepSteps }).catch(async (error: CallError) => {
        if (error.reason === 'FAILURE_HANDLED' && jobs.length === 1) followUp = await stepsQuestion(id);
        throw error;
      });
      all.push(...warnings);
      if (job?.existed) before += 1;
      else revived += 1;
    }, atOnce);
    if (skipped.length === jobs.length) throw new Error(skipped[0]);
    return `${counted(revived, 'job')} redriven${before ? `; ${count(before)} already redriven earlier` : ''}${skipSummary(skipped.length, skipped[0])}.`;
  }, () => revived);
  if (followUp) ask(followUp);
  return done;
};

/** One job is redriven at once: a repeat makes no second one. */
export const redriveJobs = (jobs: Pick<Job, 'id' | 'firstSequence' | 'onFailure'>[]): Promise<boolean> | void =>
  jobs.length === 1
    ? redrive(jobs)
    : ask({
        title: `Redrive ${counted(jobs.length, 'job')}?`,
        text: 'Each job is enqueued again as a new job with a full set of attempts. Fix the cause of the failure first.',
        button: `Redrive ${counted(jobs.length, 'job')}`,
        fields: jobs.some((job) => job.onFailure) ? [KEEP_STEPS] : [],
        run: (values) => redrive(jobs, keepsSteps(values)),
      });

/** A call that takes ids, and says how many it `did` and why it left others. */
const touch = (name: string, jobs: Job[], did: 'changed' | 'deleted', said: string, then?: string, options = {}): Promise<boolean> => {
  let done = 0;
  return act(async () => {
    let why: string | undefined;
    for (const ids of parts(jobs)) {
      const answer = await write<{ changed?: number; deleted?: number; refused?: { error?: { message?: string } }[] }>(name, { ...options, ids });
      done += answer[did] ?? 0;
      why ??= answer.refused?.[0]?.error?.message;
    }
    if (why && !done) throw new Error(why);
    if (then) go(then);
    return `${counted(done, 'job')} ${said}${skipSummary(jobs.length - done, why)}.`;
  }, () => done);
};

export const runJobsNow = (jobs: Job[]): void =>
  ask({
    title: `Run ${counted(jobs.length, 'job')} now?`,
    text: 'The remaining delay or backoff is skipped. Limits, ordering keys and pauses still apply.',
    button: `Run ${counted(jobs.length, 'job')}`,
    run: () => touch('JobService/RunJobsNow', jobs, 'changed', 'made available'),
  });

/** `then`: where to go when they are gone. */
export const deleteJobs = (jobs: Job[], then?: string): void =>
  ask({
    title: `Delete ${counted(jobs.length, 'job')}?`,
    text: 'Payloads, results and logs are deleted too. This cannot be undone.',
    button: `Delete ${counted(jobs.length, 'job')}`,
    run: () => touch('JobService/DeleteJobs', jobs, 'deleted', 'deleted', then),
  });

/** Selects the jobs of a group as it was displayed, without jobs that die later. The bound comes from the cluster's clock. */
const displayedJobs = (group: DeadGroup): EndedJobs => ({ group: group.id, endedBefore: new Date(Date.parse(group.lastAt ?? '') + 1).toISOString() });

/** Revives the jobs of a group, many of them as fast as wanted. */
const startGroupRedrive = (group: DeadGroup, parent?: string, tenants?: string): Promise<boolean> | void =>
  number(group.jobs) === 1 && group.lastJobId && !parent && !tenants
    ? redrive([{ id: group.lastJobId }])
    : ask({
        title: `Redrive ${counted(group.jobs, 'dead job')} of kind ${group.kind}${tenants ? ` in ${number(group.tenantCount) > 1 ? counted(group.tenantCount, 'tenant') : `tenant ${tenants}`}` : ''}?`,
        text: parent ? (
          <>Children that a parent’s step owns are skipped. Redrive their parents instead, such as <To page="job" query={{ id: parent }}>the parent of the newest job</To>. Detached children and other jobs are enqueued again.</>
        ) : (
          'Each job is enqueued again as a new job with a full set of attempts. Workflow steps are skipped; retry their workflow instead. The redrive continues if you close this page.'
        ),
        button: 'Start redrive',
        fields: [
          { name: 'limit', least: 1, label: 'Maximum number of jobs', hint: `Use a small number to test a fix on the newest jobs. Leave empty to redrive all jobs.${number(group.tenantCount) > 1 ? ' The maximum and the rate apply to all tenants together.' : ''}` },
          { name: 'rate', least: 1, label: 'Jobs per second', hint: 'Limits the load on downstream services. Leave empty for no limit.' },
          { name: 'changes', label: 'Payload changes (JSON merge patch)', hint: 'Optional. These fields replace the same fields in each payload; null removes a field.' },
          KEEP_STEPS,
        ],
        run: ({ limit, rate, changes, ...values }) =>
          act(async () => {
            const request = { jobs: displayedJobs(group), limit: given(limit), rate: given(rate) && { count: given(rate) }, mergeJson: given(changes), keepSteps: keepsSteps(values), tenants };
            await write('DeadJobService/StartRedrive', request);
            go(address('dead', { scope: tenants ? 'all' : param('scope'), tenants: param('tenants') }));
            return 'Redrive started.';
          }),
      });

/** Returns the workflow of a group's newest job, if the group has at most 1,000 jobs and all of them are workflow steps. */
const workflowOfSteps = async (group: DeadGroup, filter: EndedJobs, workflow?: string): Promise<string | undefined> => {
  if (!workflow || number(group.jobs) > 1000) return undefined;
  const { jobs } = await gather(filter, 1000);
  return jobs.length >= number(group.jobs) && jobs.every((job) => job.workflow) ? workflow : undefined;
};

/** Redrives a group, or links to a workflow if the redrive would skip every job. A failed check does not prevent the redrive. */
export const redriveGroup = async (group: DeadGroup, pattern = '*'): Promise<boolean | void> => {
  if (affectsOthers(group)) return startGroupRedrive(group, undefined, number(group.tenantCount) > 1 ? pattern : group.lastJobTenant);
  const filter = { ...displayedJobs(group), notRedriven: true };
  const newest = (await gather(filter, 1).catch(() => undefined))?.jobs[0];
  const workflow = await workflowOfSteps(group, filter, newest?.workflow).catch(() => undefined);
  if (!workflow) return startGroupRedrive(group, newest?.parentStep && newest.parent);
  ask({
    title: 'Nothing to redrive',
    text: 'This group contains only workflow steps, which run again when their workflow is retried. You can open the workflow of the newest step.',
    button: 'View workflow',
    run: async () => {
      go(address('workflow', { id: workflow }));
      return true;
    },
  });
};

const countPurgeable = async (jobs: EndedJobs): Promise<number> => {
  let found = 0;
  let pageToken: string | undefined = '';
  do {
    const part: CountHistoryResponse = await readFresh('HistoryService/CountHistory', { jobs, pageToken, purgeable: true });
    found += number(part.jobs);
    pageToken = part.nextPageToken;
  } while (pageToken);
  return found;
};

/** Counts the jobs of a group, asks for confirmation, and deletes no more than the counted jobs. */
export const discardGroup = async (group: DeadGroup): Promise<void> => {
  const jobs = displayedJobs(group);
  const confirmed = await countPurgeable(jobs).catch(complain);
  if (confirmed === undefined) return;
  ask({
    title: `Delete ${counted(confirmed, 'dead job')} of kind ${group.kind}?`,
    text: 'This cannot be undone. Jobs that die after this count, and dead jobs that block an ordering key, are not deleted.',
    button: `Delete ${counted(confirmed, 'job')}`,
    run: () =>
      act(async () => {
        // PurgeHistory returns no count. Redrives shrink the selection, and released ordering keys enlarge it.
        const current = await countPurgeable(jobs);
        if (current > confirmed) throw new Error(`${counted(current, 'job')} would now be deleted. Reopen this dialog to confirm the new number.`);
        await write('HistoryService/PurgeHistory', { jobs });
        return `${counted(current, 'job')} deleted.`;
      }),
  });
};

export const PRIORITIES = ['critical', 'high', 'normal', 'low', 'bulk'];

export const prioritise = (jobs: Job[], now = 'normal'): void =>
  ask({
    title: `Change the priority of ${counted(jobs.length, 'job')}`,
    text: 'Running jobs are not interrupted. The new priority applies from their next attempt.',
    button: `Change ${counted(jobs.length, 'job')}`,
    fields: [{ name: 'priority', label: 'Priority', options: PRIORITIES, value: now }],
    run: ({ priority }) =>
      touch('JobService/SetPriority', jobs, 'changed', `changed to ${priority} priority`, undefined, { priority: `PRIORITY_${priority?.toUpperCase()}` }),
  });

export type Pausable = 'queue' | 'kind' | 'schedule';

const pausing = (what: Pausable, does: 'Pause' | 'Resume', name: string, note?: string): [string, object] => {
  const noun = capital(what);
  return [`${noun}Service/${does}${noun}`, { [what === 'schedule' ? 'name' : what]: name, note }];
};

/** Pauses it, and keeps why. */
const pause = (what: Pausable, name: string): void =>
  ask({
    title: `Pause ${what} ${name}?`,
    text:
      what === 'schedule'
        ? 'The schedule enqueues no jobs until it is resumed, and missed runs are skipped. Existing jobs are not affected.'
        : `No jobs start until the ${what} is resumed. Running jobs continue.`,
    button: `Pause ${what}`,
    fields: [{ name: 'note', label: 'Reason (optional)' }],
    run: ({ note }) => change(...pausing(what, 'Pause', name, note), `${capital(what)} ${name} paused.`),
  });

export const resume = (what: Pausable, name: string, done = `${capital(what)} ${name} resumed.`): Promise<boolean> => change(...pausing(what, 'Resume', name), done);

/** The button that pauses it, or the one that resumes it. */
export const Pause = ({ what, of }: { what: Pausable; of: { name: string; paused?: boolean } }) => (
  <May right="OPERATE">
    {of.paused ? <Resume what={what} name={of.name} /> : <Act run={() => pause(what, of.name)}>Pause</Act>}
  </May>
);

export const resumeTenant = (name: string): Promise<boolean> => change('TenantService/ResumeTenant', { name }, `Tenant ${name} resumed.`);

/** Asks for the reason, which its callers are told. */
export const suspendTenant = (name: string): void =>
  ask({
    title: `Suspend tenant ${name}?`,
    text: 'No jobs are accepted or started for this tenant until it is resumed. Its users keep read access.',
    button: `Suspend ${name}`,
    fields: [
      { name: 'note', label: 'Reason (optional)', hint: 'Included in the error that the tenant’s clients receive.' },
      { name: 'running', label: 'Running jobs', options: ['Let them finish', 'Cancel them'] },
    ],
    run: ({ note, running }) =>
      change('TenantService/SuspendTenant', { name, note, cancelRunning: running === 'Cancel them' }, `Tenant ${name} suspended.`),
  });

/** A new job, if wanted like another one. */
export const enqueue = (model?: Job): void => {
  const { data: bytes, json, contentType } = model?.payload ?? {};
  // However often the button is pressed while the answers get lost, there is one job.
  const id = newId();
  ask({
    title: model ? 'Enqueue a copy' : 'Enqueue a job',
    text: model && 'The copy has the same options as this job, except for the unique key, idempotency key and start time.',
    button: 'Enqueue',
    fields: [
      { name: 'kind', label: 'Kind', value: model?.kind },
      { name: 'queue', label: 'Queue', value: model?.queue ?? 'default' },
      { name: 'priority', label: 'Priority', options: PRIORITIES, value: priority(model?.priority) },
      ...(bytes ? [] : [{ name: 'payload', label: 'Payload (JSON)', long: true, value: json === undefined ? '' : formatJson(json) }]),
    ],
    run: ({ kind, queue, priority }, edits) =>
      act(async () => {
        const payload = 'payload' in edits ? (typedPayload(edits.payload, contentType) ?? {}) : undefined;
        const job = { kind, queue, priority: `PRIORITY_${priority?.toUpperCase()}`, payload };
        const answer = await (model
          ? write<{ job: { id: string } }>('ReplayService/CopyJob', { ...job, id: model.id, newId: id })
          : write<{ job: { id: string } }>('JobService/Enqueue', { job: { ...job, id } }));
        go(address('job', { id: answer.job.id }));
        return 'Job enqueued.';
      }),
  });
};
