// Shows who paused a queue, kind or schedule, or suspended a tenant, and when, and offers to end a pause.

import type { JSX } from 'preact';
import { ask, change, type Pausable, resume } from './actions';
import { may, readFresh } from './api';
import { ago, plain } from './format';
import { type Live, useLive } from './live';
import { Act } from './parts';
import { findPatternSettings } from './patterns';
import { tenant } from './route';
import { formatTime } from './time';
import type { ListPausesResponse, PatternSettings, Pause } from './types';

/** The request in flight for each tenant, which all rows of a list share. */
const inFlight = new Map<string, Promise<ListPausesResponse>>();

const listPauses = (owner: string): Promise<ListPausesResponse> => {
  const request = inFlight.get(owner) ?? readFresh<ListPausesResponse>('MonitoringService/ListPauses', {}, owner).finally(() => inFlight.delete(owner));
  inFlight.set(owner, request);
  return request;
};

interface Pauses {
  /** The tenant's own pause, if its origin was recorded. */
  own?: Pause;
  byPattern: PatternSettings[];
}

const usePauses = (target: string, name: string): Live<Pauses> => {
  const isTenant = target === 'tenant';
  const owner = isTenant ? name : tenant.value;
  const find = async (): Promise<Pauses> => {
    const [{ pauses }, settings] = await Promise.all([listPauses(owner), findPatternSettings(target, name)]);
    return { own: pauses?.find((entry) => entry.target === target && (isTenant || entry.name === name)), byPattern: settings.filter(({ pausedAt }) => pausedAt) };
  };
  return useLive(`pauses ${owner} ${target} ${name}`, find, { pause: 15_000 });
};

const origin = (by: string | undefined, at: string | undefined): string => `by ${by || 'an unauthenticated caller'} at ${formatTime(at)} (${ago(at)})`;

/** Renders nothing if the origin of the pause was not recorded. */
export const PausedBy = ({ target, name }: { target: string; name: string }): JSX.Element => {
  const { own, byPattern = [] } = usePauses(target, name).value ?? {};
  return (
    <>
      {own && <small class="line">{target === 'tenant' ? 'Suspended' : 'Paused'} {origin(own.by, own.at)}</small>}
      {byPattern.map((pause) => <small key={pause.target?.tenants} class="line">Paused in all tenants that match {pause.target?.tenants} {origin(pause.pausedBy, pause.pausedAt)}</small>)}
    </>
  );
};

const resumePattern = ({ target }: PatternSettings): void =>
  ask({
    title: `Resume ${plain(target?.level)} ${target?.name} in all tenants that match ${target?.tenants}?`,
    text: 'Each tenant’s own pause, and the pauses of other patterns, remain.',
    button: 'Resume in these tenants',
    run: () => change('TenantPatternService/ResumeByPattern', { target }, `The pause for ${target?.tenants} has ended.`),
  });

/** The buttons that end a pause. A tenant cannot end a pause by pattern, which requires a role in all tenants. */
export const Resume = ({ what, name }: { what: Pausable; name: string }): JSX.Element | null => {
  const { value, error } = usePauses(what, name);
  if (!value && !error) return null;
  if (!value?.byPattern.length) return <Act run={() => resume(what, name)}>Resume</Act>;
  return (
    <span class="buttons">
      {value.own && <Act run={() => resume(what, name, `This tenant’s pause has ended, but a pattern still pauses the ${what}.`)}>End this tenant’s pause</Act>}
      {may('READ_CLUSTER') && value.byPattern.map((pause) => <Act key={pause.target?.tenants} run={() => resumePattern(pause)}>Resume in {pause.target?.tenants}</Act>)}
    </span>
  );
};
