// Shows who paused a queue, kind or schedule, or suspended a tenant, and when.

import type { JSX } from 'preact';
import { readFresh } from './api';
import { ago } from './format';
import { useLive } from './live';
import { tenant } from './route';
import { formatTime } from './time';
import type { ListPausesResponse } from './types';

/** The request in flight for each tenant, which all rows of a list share. */
const inFlight = new Map<string, Promise<ListPausesResponse>>();

const listPauses = (owner: string): Promise<ListPausesResponse> => {
  const request = inFlight.get(owner) ?? readFresh<ListPausesResponse>('MonitoringService/ListPauses', {}, owner).finally(() => inFlight.delete(owner));
  inFlight.set(owner, request);
  return request;
};

/** Renders nothing if the origin of the pause was not recorded. */
export const PausedBy = ({ target, name }: { target: string; name: string }): JSX.Element | null => {
  const isTenant = target === 'tenant';
  const owner = isTenant ? name : tenant.value;
  const live = useLive(`pauses ${owner} ${target} ${name}`, () => listPauses(owner), { pause: 15_000 });
  const pause = live.value?.pauses?.find((entry) => entry.target === target && (isTenant || entry.name === name));
  if (!pause) return null;
  return <small class="line">{isTenant ? 'Suspended' : 'Paused'} by {pause.by || 'an unauthenticated caller'} at {formatTime(pause.at)} ({ago(pause.at)})</small>;
};
