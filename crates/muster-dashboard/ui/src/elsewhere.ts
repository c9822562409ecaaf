// Whether other tenants need attention, so that nobody has to look at each.

import { read } from './api';
import { canCombine } from './combined';
import { findDead } from './dead';
import { counted, number } from './format';
import { tenant } from './route';
import { findTenants } from './shares';
import type { Kind, Queue, Tenant } from './types';

export interface Trouble {
  tenant: string;
  /** What is wrong there, in a few words. */
  what: string;
}

/** Tenants that are looked at: those with most dead and waiting jobs. */
const MOST = 20;

const weight = (one: Tenant): number => number(one.totals?.dead) + number(one.available) + (one.suspended === undefined ? 0 : 1);

const look = async (owner: Tenant, withDead: boolean): Promise<Trouble> => {
  const { queues = [] } = await read<{ queues?: Queue[] }>('QueueService/ListQueues', {}, owner.name);
  const { kinds = [] } = await read<{ kinds?: Kind[] }>('KindService/ListKinds', {}, owner.name);
  const dead = withDead && number(owner.totals?.dead) ? (await findDead(owner.name)).unhandled : 0;
  const lost = queues.reduce((sum, queue) => sum + number(queue.unroutable), 0);
  const paused = queues.filter((queue) => queue.paused).length;
  const pausedKinds = kinds.filter((kind) => kind.paused).length;
  const what = [
    owner.suspended !== undefined && 'suspended',
    dead && counted(dead, 'dead job'),
    lost && `${counted(lost, 'job')} with no matching worker`,
    paused && counted(paused, 'paused queue'),
    pausedKinds && counted(pausedKinds, 'paused kind'),
  ];
  return { tenant: owner.name, what: what.filter(Boolean).join(', ') };
};

/** Of the tenants but the chosen one. */
export const elsewhere = async (): Promise<Trouble[]> => {
  const { tenants } = await findTenants({ pageSize: MOST, order: 'TENANT_ORDER_TROUBLED' });
  const found: Trouble[] = [];
  // Combined groups have their own entries.
  const withDead = !(await canCombine());
  for (const one of tenants.filter((one) => one.name !== tenant.value && weight(one) > 0)) found.push(await look(one, withDead));
  return found.filter((trouble) => trouble.what);
};
