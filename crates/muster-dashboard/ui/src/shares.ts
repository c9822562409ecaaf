// Who has the workers, against what each tenant is due.

import { read } from './api';
import { number, sum } from './format';
import type { Count, Tenant } from './types';

export interface Share {
  name: string;
  /** Part of all slots in use that it has, on average of the last answers. */
  got: number;
  /** Part that it is due by weight, guarantee and what it could use. */
  due: number;
  waiting: number;
}

/** Answers that an average is made of: some 30 seconds. */
const AVERAGED = 15;

const seen: Map<string, Tenant>[] = [];

const slots = (tenant: Tenant): number => number(tenant.runningSlots);

/** Remembers an answer for the averages. */
const remember = (tenants: Tenant[]): void => {
  seen.push(new Map(tenants.map((tenant) => [tenant.name, tenant])));
  if (seen.length > AVERAGED) seen.shift();
};

const mean = (name: string, of: (tenant: Tenant) => number): number => sum(seen, (answer) => of(answer.get(name) ?? { name })) / seen.length;

/**
 * The slots are given out so that each has the same for its weight, but nobody more than it can use, nor less than it is guaranteed: the
 * level at which they just suffice is found by halving.
 */
const shares = (tenants: Tenant[], ofOthers: number): Share[] => {
  const able = tenants
    .map((tenant) => {
      const most = tenant.concurrency || Number.POSITIVE_INFINITY;
      const got = mean(tenant.name, slots);
      return {
        name: tenant.name,
        got,
        weight: tenant.weight ?? 100,
        sure: tenant.guaranteedSlots ?? 0,
        waiting: number(tenant.available),
        wanted: Math.max(got, mean(tenant.name, (then) => Math.min(slots(then) + number(then.available), most))),
      };
    })
    .filter((tenant) => tenant.wanted > 0);
  const all = able.reduce((sum, tenant) => sum + tenant.got, 0);
  const at = (level: number) => able.map((tenant) => Math.min(tenant.wanted, Math.max(tenant.sure, level * tenant.weight)));
  let low = 0;
  let high = all;
  for (let step = 0; step < 40; step += 1) {
    const level = (low + high) / 2;
    if (at(level).reduce((sum, slots) => sum + slots, 0) < all) low = level;
    else high = level;
  }
  const due = at(high);
  return able
    .map((tenant, index) => ({
      name: tenant.name,
      waiting: tenant.waiting,
      got: all ? tenant.got / (all + ofOthers) : 0,
      due: all ? (due[index] ?? 0) / (all + ofOthers) : 0,
    }))
    .sort((one, other) => other.got - one.got || other.waiting - one.waiting);
};

export interface Tenants {
  tenants: Tenant[];
  more?: boolean;
  sums: { tenants?: Count; available?: Count; runningSlots?: Count };
}

/** Some of what may be very many: the busiest, unless the request says otherwise. */
export const findTenants = async (request: { pageSize: number; nameContains?: string; order?: string }): Promise<Tenants> => ({
  tenants: [],
  sums: {},
  ...(await read<Partial<Tenants>>('TenantService/ListTenants', { order: 'TENANT_ORDER_BUSIEST', ...request })),
});

/** Tenants among which the shares are reckoned. The others are taken to have what they are due. */
export const BUSIEST = 100;

export const findShares = async (): Promise<Tenants & { shares: Share[] }> => {
  const found = await findTenants({ pageSize: BUSIEST });
  remember(found.tenants);
  return { ...found, shares: shares(found.tenants, number(found.sums.runningSlots) - sum(found.tenants, slots)) };
};
