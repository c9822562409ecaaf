// Calls of `muster.v1`, as JSON over HTTP: the same that `curl` makes.

import { signal } from '@preact/signals';
import { millis } from './format';
import { leads } from './health';
import { quoteEmbedded } from './json';
import { CallError, post, type Refusal } from './refusal';
import { param, refine, tenant } from './route';
import { refused, token } from './session';
import type { Caller, Freshness, Status, Tenant } from './types';

/** How the answering node stands. */
export const status = signal<Status | undefined>(undefined);

/** How old the last answer was, in milliseconds, when it was not of now. */
export const staleness = signal<number | undefined>(undefined);

/** How long the node may take for an answer, and how much longer the way there and back. */
const [PATIENCE, WAY] = [10_000, 5000];

const ask = async (name: string, request: object, signal: AbortSignal, owner = tenant.value, more: Record<string, string> = {}): Promise<Response> => {
  const headers = { ...more };
  // Unless one is chosen, the only tenant of the key counts.
  if (owner !== 'default') headers['muster-tenant'] = encodeURIComponent(owner);
  const shown = await token();
  if (shown) headers.authorization = `Bearer ${shown}`;
  return post(`muster.v1.${name}`, request, signal, headers).catch((error: CallError) => {
    if (error.code === 'unauthenticated') refused(shown, error);
    throw error;
  });
};

/** Keeps the digits of a user-supplied number that JavaScript would round, where the browser can. */
const exact = (field: string, value: unknown, context?: { source?: string }): unknown => {
  const { rawJSON } = JSON as unknown as { rawJSON?: (text: string) => unknown };
  const source = context?.source;
  return typeof value === 'number' && /json$/i.test(field) && source && rawJSON && String(value) !== source ? rawJSON(source) : value;
};

/** One call for one answer. */
export const call = async <T = object>(name: string, request: object = {}, owner?: string, headers = {}): Promise<T> => {
  const answer = await ask(name, request, AbortSignal.timeout(PATIENCE + WAY), owner, { 'connect-timeout-ms': String(PATIENCE), ...headers });
  return JSON.parse(quoteEmbedded(await answer.text()), exact) as T;
};

/** A UUID of version 7. */
export const newId = (): string => {
  const random = [...crypto.getRandomValues(new Uint8Array(18))].map((byte) => (byte & 15).toString(16)).join('');
  return (Date.now().toString(16).padStart(12, '0') + random).replace(/(.{8})(.{4})(.{3})(.{3})/, '$1-$2-7$3-8$4-');
};

const WITHOUT_LEADER = ['unavailable', 'deadline_exceeded'];

/** After these, nobody knows whether a change was done. */
export const UNKNOWN = ['deadline_exceeded', 'unreachable', 'unknown'];

/** A change. It is sent again for as long as an election may take, under one id, so that it is done once. */
export const write = async <T = object>(name: string, request: object): Promise<T> => {
  const [owner, headers, end] = [tenant.value, { 'muster-request-id': newId() }, performance.now() + PATIENCE + WAY];
  let doubt: CallError | undefined;
  for (;;) {
    try {
      return await call<T>(name, request, owner, headers);
    } catch (thrown) {
      const error = thrown as CallError;
      if (UNKNOWN.includes(error.code)) doubt = error;
      else if (error.reason !== 'NOT_DONE') throw error;
      // That the last try was not done says nothing of an earlier one.
      if (performance.now() > end) throw doubt ?? error;
      await new Promise((resolve) => setTimeout(resolve, 500));
    }
  }
};

/** Asks how the node stands, which it says at once, whatever the others do. */
export const look = async (): Promise<true> => {
  status.value = await call<Status>('ClusterService/GetStatus');
  return true;
};

/** Who asks, once the node has said it. */
export const caller = signal<Caller | undefined>(undefined);

export const learnCaller = async (): Promise<true> => {
  const told = await call<Caller>('KeyService/GetCaller');
  caller.value = told;
  if (param('tenant')) return true;
  // A key may be good for other tenants alone.
  const first = async () => (await call<{ tenants?: Tenant[] }>('TenantService/ListTenants', { pageSize: 1, consistency: 'CONSISTENCY_STALE' })).tenants?.[0]?.name;
  const own = told.rights ? told.tenant : await first();
  if (own && own !== tenant.value) refine({ tenant: own });
  return true;
};

const LOOKING = ['FIND', 'READ', 'READ_CLUSTER', 'AUDIT'];

/** Whether the caller has a right, such as `OPERATE`, in the tenant that is shown. */
export const may = (right: string): boolean =>
  (LOOKING.includes(right) || !caller.value?.dashboardReadOnly) && (caller.value?.rights?.some((granted) => granted === `RIGHT_${right}`) ?? false);

const isLeaderless = (): boolean => Boolean(status.value && !leads(status.value));

/** A read that needs a leader. Without one it is not sent: it would hold one of the browser's six connections until its deadline. */
export const readFresh = async <T>(name: string, request: object = {}, owner?: string): Promise<T> => {
  if (isLeaderless()) throw new CallError('unavailable', 'this information is unavailable while the cluster has no leader');
  return call<T>(name, request, owner);
};

/** A read that also works without a leader, with what this node knows. */
export const read = async <T>(name: string, request: object = {}, owner?: string): Promise<T> => {
  type Answer = T & { freshness?: Freshness };
  const stale = () => call<Answer>(name, { ...request, consistency: 'CONSISTENCY_STALE' }, owner);
  const answer = isLeaderless()
    ? await stale()
    : await call<Answer>(name, request, owner).catch((error: CallError) => {
        if (WITHOUT_LEADER.includes(error.code)) return stale();
        throw error;
      });
  staleness.value = answer.freshness ? millis(answer.freshness.age) : undefined;
  return answer;
};

/** A call with many answers, each told as it comes. Returns at the end of them. */
export const follow = async <T>(name: string, request: object, told: (answer: T) => void, signal: AbortSignal): Promise<void> => {
  const answer = await ask(name, request, signal);
  const reader = answer.body?.pipeThrough(new TextDecoderStream()).getReader();
  let text = '';
  for (;;) {
    const { done, value } = (await reader?.read()) ?? { done: true, value: '' };
    if (done) return;
    const lines = (text + value).split('\n');
    text = lines.pop() ?? '';
    for (const line of lines) {
      if (!line.trim()) continue;
      const said = JSON.parse(quoteEmbedded(line), exact) as T & { error?: Refusal };
      if (said.error) throw new CallError(said.error.code ?? 'unknown', said.error.message ?? '');
      told(said);
    }
  }
};
