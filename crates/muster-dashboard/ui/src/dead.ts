// Dead jobs that nobody has revived yet, in groups of one cause.

import { signal } from '@preact/signals';
import { read } from './api';
import { number, sum } from './format';
import { tenant } from './route';
import type { DeadGroup, DeadGroups } from './types';

export interface Dead extends DeadGroups {
  groups: DeadGroup[];
  /** Of all groups. */
  jobs: number;
  /** The number of jobs other than children whose failures were passed to their parents. */
  unhandled: number;
}

/** How many each tenant had when anything looked last, so that the menu says what the page says. */
export const deadJobs = signal(new Map<string, number>());

export const findDead = async (owner = tenant.value): Promise<Dead> => {
  const found = await read<DeadGroups>('DeadJobService/ListDeadGroups', {}, owner);
  const groups = found.groups ?? [];
  const jobs = groups.reduce((sum, group) => sum + number(group.jobs), number(found.moreJobs));
  const unhandled = jobs - sum(groups, (group) => (group.children ? group.jobs : 0));
  deadJobs.value = new Map(deadJobs.value).set(owner, unhandled);
  return { ...found, groups, jobs, unhandled };
};
