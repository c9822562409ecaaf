// Finds the firing alerts, failing kinds and builds, expiring jobs, failing schedules and unread signals that the overview lists under "Needs attention".

import type { ComponentChildren, JSX } from 'preact';
import { read } from './api';
import { canCombine, findCombined, TenantList } from './combined';
import { type Dead, findDead } from './dead';
import { ago, count, counted, failure, isId, millis, number, percent, plain, span, sum } from './format';
import { gather } from './gather';
import { useLive } from './live';
import { To } from './parts';
import { seesAllTenants } from './range';
import { failingBuilds } from './rollout-status';
import { param, tenant } from './route';
import { queryStats } from './statistics';
import { formatTime } from './time';
import type { Activity, AlertRule, AlertRuleStatus, DeadGroup, Explanation, JobPage, ListAlertsResponse, QueryStatsRequest, RecentFailure, Schedule, StatsGroup } from './types';

export interface Incident {
  id: string;
  label: string;
  /** False for a warning. Defaults to true. */
  bad?: boolean;
  title: ComponentChildren;
  more: ComponentChildren;
  /** The buttons. */
  children: ComponentChildren;
  /** Identifies the underlying problem, which other entries may also describe. See `topic`. */
  topic?: string;
  /** The line that replaces this incident in another entry about the same problem. */
  note?: ComponentChildren;
}

/** Identifies a problem of a kind or schedule. */
export const topic = (problem: 'failing' | 'expiring' | 'unserved' | 'schedule', owner: string | undefined, name: string | undefined): string => `${problem} ${owner} ${name}`;

/** A kind is failing if at least this share of its recent attempts failed. */
const FAILING_RATE = 0.1;
/** A kind whose last failure is older than this is no longer reported. */
const FAILURE_MAX_AGE = 15 * 60_000;
const MAX_ERROR_LENGTH = 200;
/** Replaces the tenant in the topic of a problem that affects several tenants. */
const SEVERAL_TENANTS = '*';
/** The number of jobs with unread signals that are counted. */
const MAX_UNREAD_JOBS = 100;

/** Dead jobs count as the same problem as their kind's current failures only if one of them died recently. */
export const deadTopic = ({ kind, lastAt, tenantCount, lastJobTenant = tenant.value }: DeadGroup): string | undefined =>
  Date.now() - Date.parse(lastAt ?? '') <= FAILURE_MAX_AGE ? topic('failing', number(tenantCount) > 1 ? SEVERAL_TENANTS : lastJobTenant, kind) : undefined;

const inTenant = (owner: string | undefined): ComponentChildren => owner !== tenant.value && <> in tenant <b>{owner}</b></>;

const finishedAttempts = (activity: Activity | undefined): number => number(activity?.failed) + number(activity?.succeeded);

/** Statistics hold only the error class, so the message is read from the job. The messages of dead jobs have their own entries. */
const LatestError = ({ owner, of }: { owner?: string; of?: RecentFailure }): JSX.Element => {
  const find = (): Promise<Explanation> => read('JobService/ExplainJob', { id: of?.jobId }, owner);
  const job = useLive(`error ${of?.class}`, find, { pause: 15_000 }).value?.job;
  const message = job && (job.state !== 'JOB_STATE_DEAD' || owner !== tenant.value) && failure(job.attemptError ?? job.error);
  return <code class="text">{(message || of?.class || 'no error class').slice(0, MAX_ERROR_LENGTH)}</code>;
};

const failingKind = ({ tenant: owner, kind, lastFailure, failingSince, total }: StatsGroup, activity: Activity | undefined, period: string): Incident => ({
  id: `failing ${owner} ${kind}`,
  label: 'failing',
  topic: topic('failing', owner, kind),
  note: (
    <>
      {percent(number(activity?.failureRate))} of the attempts of <To page="kind" query={{ name: kind, tenant: owner }} class="inline">{kind}</To> failed in the last {period}.
      {' '}<To page="job" query={{ id: lastFailure?.jobId, tenant: owner }} class="inline">Latest failure</To>: <LatestError owner={owner} of={lastFailure} />
    </>
  ),
  title: <><b>{percent(number(activity?.failureRate))}</b> of the attempts of <b>{kind}</b>{inTenant(owner)} are failing: <LatestError owner={owner} of={lastFailure} /></>,
  more: `${count(activity?.failed)} of ${counted(finishedAttempts(activity), 'attempt')} failed in the last ${period}. Failing ${failingSince === total?.from ? 'for an hour or more' : `since ${formatTime(failingSince, 'minute')}`}`,
  children: (
    <>
      <To page="job" query={{ id: lastFailure?.jobId, tenant: owner }} class="button">View failure</To>
      <To page="kind" query={{ name: kind, tenant: owner }} class="button">View kind</To>
    </>
  ),
});

/** One entry for a kind that is failing in several tenants. `latest` has the most recent failure. */
const failingInTenants = (latest: StatsGroup, groups: StatsGroup[], isPartial: boolean): Incident => {
  const { tenant: owner, kind, lastFailure } = latest;
  const summary = <><b>{kind}</b> is failing in {isPartial && 'at least '}<b>{counted(groups.length, 'tenant')}</b></>;
  const error = <LatestError owner={owner} of={lastFailure} />;
  const query = { id: lastFailure?.jobId, tenant: owner };
  return {
    id: `failing ${SEVERAL_TENANTS} ${kind}`,
    label: 'failing',
    topic: topic('failing', SEVERAL_TENANTS, kind),
    note: <>{summary}. <To page="job" query={query} class="inline">Latest failure</To>: {error}</>,
    title: <>{summary}: {error}</>,
    more: <TenantList names={groups.map((group) => group.tenant)} total={groups.length} page="kind" query={{ name: kind }} />,
    children: <To page="job" query={query} class="button">View failure</To>,
  };
};

const expiringKind = ({ tenant: owner, kind, total, depth }: StatsGroup): Incident => ({
  id: `expiring ${owner} ${kind}`,
  label: 'expiring',
  topic: topic('expiring', owner, kind),
  title: <><b>{counted(total?.expired, 'job')}</b> of kind <b>{kind}</b>{inTenant(owner)} expired in the last hour</>,
  more: depth?.oldestWait ? `${counted(depth.available, 'job')} waiting now, the oldest for ${span(millis(depth.oldestWait))}` : 'No jobs of this kind are ready to start now',
  children: <To page="jobs" query={{ kind, state: 'expired', tenant: owner }} class="button">View jobs</To>,
});

/** The description of an alert, in which job IDs are links. */
export const AlertSummary = ({ text = '', owner }: { text?: string; owner: string }): JSX.Element => (
  <span>{text.split(/([0-9a-f]{8}(?:-[0-9a-f]{4}){4}[0-9a-f]{8})/).map((part) => (isId(part) ? <To page="job" query={{ id: part, tenant: owner }} class="id inline">…{part.slice(-6)}</To> : part))}</span>
);

const alertTopic = (owner: string, rule: AlertRule, subject: string | undefined): string | undefined => {
  if (rule.schedule) return topic('schedule', owner, subject);
  const kind = rule.grouping === 'ALERT_GROUPING_KIND' ? subject : rule.kind;
  if (!kind) return undefined;
  if (rule.failureRate || rule.deadJobs) return topic('failing', owner, kind);
  if (rule.expiredJobs) return topic('expiring', owner, kind);
  return rule.noWorkers ? topic('unserved', owner, kind) : undefined;
};

const firingAlerts = ({ tenant: owner, rule, firing = [] }: AlertRuleStatus): Incident[] =>
  firing.map(({ subject, since, summary }) => ({
    id: `alert ${owner} ${rule.name} ${subject}`,
    label: 'alert',
    topic: alertTopic(rule.tenants ? SEVERAL_TENANTS : owner, rule, subject),
    note: <>Alert <To page="alerts" query={{ tenant: owner }} class="inline">{rule.name}</To> has been firing since {formatTime(since, 'minute')}</>,
    title: <>Alert <b>{rule.name}</b>{inTenant(owner)} fired {ago(since)}: {rule.tenants ? summary : <AlertSummary text={summary} owner={owner} />}</>,
    more: `Firing since ${formatTime(since)}. The figures are from that time`,
    children: <To page="alerts" query={{ tenant: owner }} class="button">View alert</To>,
  }));

const failingSchedules = ({ name, paused, lastRun }: Schedule): Incident[] => {
  if (paused || !lastRun || !['dead', 'expired'].includes(plain(lastRun.state))) return [];
  return [{
    id: `schedule ${name}`,
    label: 'schedule',
    topic: topic('schedule', tenant.value, name),
    title: <>The last run of the schedule <b>{name}</b> {plain(lastRun.state) === 'dead' ? 'failed' : 'expired'}</>,
    more: `At ${formatTime(lastRun.at)} (${ago(lastRun.at)})`,
    children: <To page="schedule" query={{ name }} class="button">View schedule</To>,
  }];
};

/** One entry for each kind with finished jobs that hold unread signals. Dead jobs have their own entries. */
const unreadSignals = async (): Promise<Incident[]> => {
  const states = ['succeeded', 'cancelled', 'expired'];
  const { jobs, next } = await gather({ unreadSignals: true, states: states.map((state) => `JOB_STATE_${state.toUpperCase()}`) }, MAX_UNREAD_JOBS, undefined, 1);
  return [...new Set(jobs.map((job) => job.kind))].map((kind) => {
    const own = jobs.filter((job) => job.kind === kind);
    return {
      id: `unread ${kind}`,
      label: 'unread',
      bad: false,
      title: <>{next && 'At least '}<b>{counted(own.length, 'job')}</b> of kind <b>{kind}</b> finished with {counted(sum(own, (job) => job.unreadSignals), 'unread signal')}</>,
      more: `The latest ${plain(own[0]?.state) === 'cancelled' ? 'was cancelled' : plain(own[0]?.state)} ${ago(own[0]?.endedAt)}. A job is listed until it is redriven or deleted`,
      children: own.length === 1 && !next
        ? <To page="job" query={{ id: own[0]?.id }} class="button">View job</To>
        : <To page="jobs" query={{ kind, state: states.join(','), unread: 'yes' }} class="button">View jobs</To>,
    };
  });
};

/**
 * Whether a kind's failures have all been passed to parents: its latest failure is a dead child, no other job of the kind
 * died recently, and none is waiting for a retry.
 */
const isHandledByParents = async ({ tenant: owner, kind, lastFailure }: StatsGroup, dead: Promise<Dead>): Promise<boolean> => {
  const groups = (await dead).groups.filter((group) => group.kind === kind && deadTopic(group));
  const isLatest = (group: DeadGroup): boolean => group.lastJobId === lastFailure?.jobId || Date.parse(group.lastAt ?? '') >= Date.parse(lastFailure?.at ?? '');
  if (!groups.some(isLatest) || !groups.every((group) => group.children)) return false;
  return !(await read<JobPage>('JobService/ListJobs', { kind, states: ['JOB_STATE_RETRYING'], pageSize: 1 }, owner)).jobs;
};

/** The failing kinds and builds, the kinds with expired jobs or unread signals, and the firing alerts. */
const findIncidents = async (): Promise<Record<'failing' | 'builds' | 'expiring' | 'alerts' | 'unread', Incident[]>> => {
  const allTenants = seesAllTenants();
  const request: QueryStatsRequest = { allTenants, groupBy: ['STATS_DIMENSION_TENANT', 'STATS_DIMENSION_KIND'], limit: 200 };
  const [hour, recent, { rules = [] }, builds, unread, combines] = await Promise.all([
    queryStats({ ...request, since: '3600s' }),
    queryStats({ ...request, since: '300s' }),
    read<ListAlertsResponse>('AlertService/ListAlerts', { allTenants, firingOnly: true }),
    failingBuilds(),
    unreadSignals(),
    canCombine(),
  ]);
  const kinds = hour.groups?.filter((group) => group.kind) ?? [];
  const deadByTenant = new Map<string | undefined, Promise<Dead>>();
  const deadOf = (owner: string | undefined): Promise<Dead> => {
    const dead = deadByTenant.get(owner) ?? (owner === SEVERAL_TENANTS ? findCombined().then((found) => found ?? findDead()) : findDead(owner));
    deadByTenant.set(owner, dead);
    return dead;
  };
  // The failing tenants of each kind. A tenant that the user has selected keeps its own entry.
  const byKind = new Map<string, { group: StatsGroup; incident: Incident }[]>();
  for (const group of kinds) {
    if (!group.failingSince || Date.parse(hour.to ?? '') - Date.parse(group.lastFailure?.at ?? '') > FAILURE_MAX_AGE) continue;
    // While all jobs of a kind are in backoff, it has no recent attempts but is still failing.
    const latest = recent.groups?.find((other) => other.tenant === group.tenant && other.kind === group.kind)?.total;
    const [activity, period] = finishedAttempts(latest) ? [latest, '5 minutes'] : [group.total, 'hour'];
    if (number(activity?.failureRate) < FAILING_RATE) continue;
    const key = `${combines && group.tenant !== param('tenant') ? SEVERAL_TENANTS : group.tenant} ${group.kind}`;
    byKind.set(key, [...(byKind.get(key) ?? []), { group, incident: failingKind(group, activity, period) }]);
  }
  const failing = await Promise.all([...byKind.values()].map(async (entries) => {
    const groups = entries.map(({ group }) => group);
    const latest = groups.reduce((one, other) => (Date.parse(other.lastFailure?.at ?? '') > Date.parse(one.lastFailure?.at ?? '') ? other : one));
    const isSeveral = groups.length > 1;
    const allHaveDead = groups.every((group) => number(group.total?.dead) > 0);
    if (allHaveDead && (await isHandledByParents(latest, deadOf(isSeveral ? SEVERAL_TENANTS : latest.tenant)).catch(() => false))) return [];
    return isSeveral ? [failingInTenants(latest, groups, number(hour.moreGroups) > 0)] : entries.map(({ incident }) => incident);
  }));
  return { failing: failing.flat(), builds, unread, expiring: kinds.filter((group) => number(group.total?.expired)).map(expiringKind), alerts: rules.flatMap(firingAlerts) };
};

/** The incidents, in one list per type. `known` is false until they have been loaded. */
export const useIncidents = (schedules: Schedule[] = []): { lists: Incident[][]; known: boolean; error?: Error } => {
  const { value, error } = useLive('incidents', findIncidents, { pause: 5000 });
  const { alerts = [], failing = [], builds = [], expiring = [], unread = [] } = value ?? {};
  return { lists: [alerts, failing, builds, schedules.flatMap(failingSchedules), expiring, unread], known: Boolean(value), error };
};

/**
 * Lists each problem once: an incident becomes a note if a visible entry further down has the same topic. `others` are
 * the topics of the visible entries after the lists, and `visible` is the number of entries shown per list.
 */
export const mergeIncidents = (lists: Incident[][], others: (string | undefined)[], visible: number): { lists: Incident[][]; notes: Map<string | undefined, ComponentChildren[]> } => {
  const notes = new Map<string | undefined, ComponentChildren[]>();
  const show = (topics: (string | undefined)[]): void => topics.forEach((key) => key && !notes.has(key) && notes.set(key, []));
  const merged: Incident[][] = [];
  show(others);
  for (let at = lists.length - 1; at >= 0; at -= 1) {
    const all = lists[at] ?? [];
    const separate = all.filter((incident) => !notes.has(incident.topic));
    for (const incident of all) notes.get(incident.topic)?.push(incident.note);
    show(separate.slice(0, visible).map((incident) => incident.topic));
    merged.unshift(separate);
  }
  return { lists: merged, notes };
};
