// Jobs that fit a filter. For one call a node looks at 100,000 live ones, the newest first, and what is stuck is mostly old.

import { read } from './api';
import type { Job, JobPage } from './types';

/** Enough for a million. */
const CALLS = 12;

export interface Found {
  jobs: Job[];
  /** Where more may be. */
  next?: string;
}

export const gather = async (request: object, wanted: number, next?: string, calls = CALLS): Promise<Found> => {
  const jobs: Job[] = [];
  for (let made = 0; made < calls && jobs.length < wanted && (next || !made); made += 1) {
    const page = await read<JobPage>('JobService/ListJobs', { ...request, pageSize: Math.min(1000, wanted - jobs.length), pageToken: next });
    jobs.push(...(page.jobs ?? []));
    next = page.nextPageToken;
  }
  return { jobs, next };
};
