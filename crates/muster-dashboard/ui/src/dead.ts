// Dead jobs that nobody has revived yet, in groups of one cause.

import { signal } from '@preact/signals';
import { read } from './api';
import { number } from './format';
import { tenant } from './route';
import type { DeadGroup, DeadGroups } from './types';

export interface Dead extends DeadGroups {
  groups: DeadGroup[];
  /** Of all groups. */
  jobs: number;
}

/** How many each tenant had when anything looked last, so that the menu says what the page says. */
export const deadJobs = signal(new Map<string, number>());

export const findDead = async (owner = tenant.value): Promise<Dead> => {
  const found = await read<DeadGroups>('DeadJobService/ListDeadGroups', {}, owner);
  const groups = found.groups ?? [];
  const jobs = groups.reduce((sum, group) => sum + number(group.jobs), number(found.moreJobs));
  deadJobs.value = new Map(deadJobs.value).set(owner, jobs);
  return { ...found, groups, jobs };
};
