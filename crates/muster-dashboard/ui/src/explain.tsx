// Why a job does not run now, in sentences.

import type { ComponentChildren, VNode } from 'preact';
import { Pause } from './actions';
import { read } from './api';
import { ago, capital, count, counted, millis, number, perTime, plain, span } from './format';
import { gather } from './gather';
import { labelRequirement } from './labels';
import { useLive } from './live';
import { JobLink, To, WorkerLink } from './parts';
import { PausedBy } from './pauses';
import { Remedy } from './rollout-status';
import { stepsWait } from './steps';
import type { Explanation, Job, LimitWait, Unroutable, WaitReason, WorkerMatch } from './types';

export interface Sentence {
  title: ComponentChildren;
  more?: ComponentChildren;
  /** The button that helps. */
  help?: ComponentChildren;
}

/** The first thing that connected workers lack, of those that a job needs. */
export const lack = (match: WorkerMatch | undefined, job: Pick<Job & Unroutable, 'queue' | 'kind' | 'schemaVersion' | 'requiredLabels' | 'slots'>): string => {
  const has = (value: WorkerMatch[keyof WorkerMatch]) => number(value) > 0;
  if (!has(match?.open)) return 'no worker is connected';
  if (!has(match?.tenant)) return 'no worker serves this tenant';
  if (!has(match?.queue)) return `no worker serves the queue ${job.queue}`;
  if (!has(match?.kind)) return `no worker has a handler for ${job.kind}`;
  if (!has(match?.version)) return `no worker of this queue supports schema version ${job.schemaVersion ?? 1} of ${job.kind}`;
  if (!has(match?.labels)) return `no worker for this queue and kind ${labelRequirement(job)}`;
  if (!has(match?.accept) && has(match?.otherBuild)) return 'a rollout excludes the builds of all matching workers';
  if (!has(match?.accept)) return `no worker has ${count(job.slots)} slots`;
  return 'all matching workers are draining or shutting down';
};

const scope = (wait: { level: string; name?: string }): string => {
  const level = plain(wait.level);
  return wait.name ? `${level} ${wait.name}` : level;
};

const limit = (wait: LimitWait): Sentence => {
  const link = (
    <To page="limit" query={{ level: plain(wait.level), name: wait.name }}>
      {scope(wait)}
    </To>
  );
  const shared = wait.rule?.shared ? 'shared ' : '';
  const behind = number(wait.waiting) > 1 ? ` ${counted(wait.waiting, 'job')} are waiting for this limit.` : '';
  switch (wait.cause) {
    case 'CAUSE_FULL':
      return {
        title: <>The {shared}concurrency limit for {link} has been reached</>,
        more: (
          <>
            The next job starts when a running job finishes ({count(wait.running)} running{shared && '; the jobs of other tenants also use this limit'}).{behind}
            {wait.holders?.slice(0, 3).map((id) => (
              <span key={id} class="line">
                Running: <JobLink id={id} />
              </span>
            ))}
          </>
        ),
      };
    case 'CAUSE_RATE':
      return {
        title: <>The {shared}rate limit for {link} has been reached</>,
        more: `${wait.rule?.rate ? `The limit is ${perTime(wait.rule.rate)}. ` : ''}${wait.opensAt ? `The next job can start ${ago(wait.opensAt)}.` : ''}${behind}`,
      };
    case 'CAUSE_THROTTLED':
      return {
        title: <>A downstream service has throttled {link}{shared && ' in all tenants that share its limit'}</>,
        more: `${wait.opensAt ? `Throttling ends ${ago(wait.opensAt)}.` : ''}${behind}`,
      };
    default:
      return {
        title: <>The job’s cost exceeds the burst size {shared && 'of the shared limit '}for {link}</>,
        more: `The job needs ${counted(wait.cost, 'token')} and cannot start until you increase the limit’s burst size.`,
      };
  }
};

const sentence = (reason: WaitReason, told: Explanation): Sentence => {
  const { job, workers } = told;
  if (reason.notDue) {
    const at = reason.notDue.at;
    return reason.notDue.backoff
      ? { title: `The job will be retried ${ago(at)}`, more: 'The last attempt failed, and the retry backoff has not elapsed yet.' }
      : { title: `The job is scheduled to start ${ago(at)}` };
  }
  if (reason.ordering) {
    const { heldBy, first, before, atLeast, orderingKey } = reason.ordering;
    return heldBy
      ? {
          title: <>A dead job is blocking the ordering key {orderingKey}</>,
          more: (
            <>
              Redrive <JobLink id={heldBy} /> (for a workflow step, retry its workflow), or release the key on the{' '}
              <To page="queue" query={{ name: job.queue }}>
                queue page
              </To>
              .
            </>
          ),
        }
      : {
          title: <>{atLeast && 'At least '}{counted(before, 'earlier job')} with the ordering key {orderingKey} must finish first</>,
          more: first && (
            <>
              The first job in line is <JobLink id={first} />.
            </>
          ),
        };
  }
  if (reason.noWorker && told.routing) {
    const page = told.routing.build ? 'rollouts' : 'workers';
    return { title: capital(told.routing.reason ?? ''), more: <Remedy of={told.routing} />, help: <To page={page} class="button">View {page}</To> };
  }
  if (reason.noWorker) {
    return { title: 'No connected worker can run this job', more: `${capital(lack(workers, job))}.`, help: <To page="workers" class="button">View workers</To> };
  }
  if (reason.uniqueKey) {
    const { key, holder, holderState, until } = reason.uniqueKey;
    return {
      title: `Another job holds the unique key ${key}`,
      more: (
        <>
          {holder && <JobLink id={holder} />} {holderState ? `is ${plain(holderState)}.` : 'has succeeded and holds the key until its hold period ends.'}
          {until && ` The key will be released ${ago(until)} at the latest.`}
        </>
      ),
    };
  }
  if (reason.paused?.level === 'LIMIT_LEVEL_TENANT') {
    return { title: `The tenant ${job.tenant} is suspended`, more: <>{reason.paused.note ? `“${reason.paused.note}”` : 'No reason was given.'}<PausedBy target="tenant" name={job.tenant} /></> };
  }
  if (reason.paused) {
    return {
      title: `The ${scope(reason.paused)} is paused`,
      help: <Pause what={plain(reason.paused.level) as 'queue' | 'kind'} of={{ name: reason.paused.name ?? '', paused: true }} />,
      more: <>{reason.paused.note ? `“${reason.paused.note}”` : 'No reason was given.'}<PausedBy target={plain(reason.paused.level)} name={reason.paused.name ?? ''} /></>,
    };
  }
  if (reason.parents) {
    return {
      title: `Waiting for ${counted(reason.parents.count, 'earlier workflow step')}`,
      more: reason.parents.first?.slice(0, 5).map(({ id, state }) => <span key={id} class="line"><JobLink id={id} /> is {plain(state)}</span>),
    };
  }
  if (reason.event) {
    const { wait, until } = reason.event;
    return {
      title: `Waiting for the event ${wait.name}${wait.key ? ` with key ${wait.key}` : ''}`,
      more: until && `If the event does not arrive, the job ${wait.runOnTimeout ? 'runs' : 'expires'} ${ago(until)}.`,
    };
  }
  if (reason.memory || reason.backlog) {
    return {
      title: reason.memory ? `The tenant ${job.tenant} has used its share of the memory` : `The started jobs of the tenant ${job.tenant} need the rest of its backlog capacity`,
      more: <>Let the tenant’s other work finish, cancel some of it, or raise <code>{reason.memory ? 'memory_limit' : 'backlog_limit'}</code>.</>,
      help: <To page="tenants" query={{ name: job.tenant }} class="button">View tenant</To>,
    };
  }
  if (reason.steps) return stepsWait(reason.steps);
  if (reason.rollout) {
    return {
      title: `Waiting for the rollout of build ${reason.rollout.build} to be promoted or rolled back`,
      more: 'The job has stored steps on the new build, and has only one attempt left.',
      help: <To page="rollouts" class="button">View rollouts</To>,
    };
  }
  if (reason.limit) return limit(reason.limit);
  if (!reason.noSlot) return { title: 'The dashboard cannot display the reason; run this command for details', more: <code>muster job explain {job.id}</code> };
  return {
    title: 'All matching workers are busy',
    more: (
      <>
        {counted(workers?.running, 'job')} running on {counted(workers?.accept, 'worker')}.
        {told.abandoned?.slice(0, 3).map(({ jobId, tenant, holder }, at) => (
          <span key={at} class="line">
            An abandoned attempt of {jobId ? <To page="job" query={{ id: jobId, tenant }} class="id">{jobId}</To> : 'another tenant'} still holds a slot on{' '}
            <WorkerLink id={holder?.sessionId} name={holder?.worker} node={holder?.nodeId} />.
          </span>
        ))}
      </>
    ),
  };
};

/** What keeps it from starting, what decides first. */
export const reasons = (told: Explanation): Sentence[] => {
  const { job } = told;
  if (job.state === 'JOB_STATE_RUNNING') {
    const at = told.holder;
    return [{ title: `Running on ${at?.worker || 'a worker'}${at?.nodeId ? `, connected to node ${at.nodeId}` : ''}` }];
  }
  const found = (told.reasons ?? []).map((reason) => sentence(reason, told));
  return found.length ? found : [{ title: 'The job is about to start' }];
};

/** A sentence without its links. */
const words = (said: ComponentChildren): string => {
  if (Array.isArray(said)) return said.map(words).join('');
  if (said && typeof said === 'object') return 'props' in said ? words((said as VNode).props.children) : '';
  return typeof said === 'string' || typeof said === 'number' ? String(said) : '';
};

/** When it starts, as far as that can be known. */
export const outlook = (told: Explanation): string => {
  const said: string[] = [];
  if (told.position && number(told.position.before)) said.push(`The job is queued behind ${told.position.atLeast ? 'at least ' : ''}${counted(told.position.before, 'similar job')}.`);
  if (told.expectedStart) said.push(`It is expected to start ${ago(told.expectedStart)}.`);
  else if (told.backlog?.wait) said.push(`Based on average run times, the job will start in about ${span(millis(told.backlog.wait))}.`);
  const share = told.share;
  if (share && number(share.tenants) > 1 && number(share.before)) {
    said.push(`Fair scheduling will serve ${count(share.before)} of ${counted(share.tenants, 'tenant')} before this job’s tenant.`);
  }
  return said.join(' ');
};

/** Why the jobs of a queue or kind wait: what keeps one of them, with the way to it. */
export const Why = (jobsOf: { queue?: string; kind?: string }) => {
  const live = useLive(
    `why ${jobsOf.queue} ${jobsOf.kind}`,
    async () => {
      const { jobs } = await gather({ ...jobsOf, states: ['JOB_STATE_AVAILABLE'] }, 1);
      return jobs[0] && read<Explanation>('JobService/ExplainJob', { id: jobs[0].id });
    },
    { pause: 10_000 },
  );
  const told = live.value;
  return told ? <To page="job" query={{ id: told.job.id }} class="reason">{words(reasons(told)[0]?.title)}</To> : null;
};
