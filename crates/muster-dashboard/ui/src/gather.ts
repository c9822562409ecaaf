// Jobs that fit a filter. For one call a node looks at 100,000 live ones, the newest first, and what is stuck is mostly old.

import { read } from './api';
import type { FindJobsRequest, Job, JobPage, ListJobsRequest } from './types';

/** Enough for a million. */
const CALLS = 12;

export interface Found {
  jobs: Job[];
  /** Where more may be. */
  next?: string;
}

/** The filters of ListJobs and FindJobs, and the ID of a job whose replays are selected. */
export type JobFilter = ListJobsRequest & Omit<FindJobsRequest, 'list'> & { replayOf?: string };

const readPage = async ({ idempotencyKey, uniqueKey, idSuffix, replayOf, ...list }: JobFilter): Promise<JobPage> => {
  if (idempotencyKey || uniqueKey || idSuffix) return read('MonitoringService/FindJobs', { idempotencyKey, uniqueKey, idSuffix, list });
  if (!replayOf) return read('JobService/ListJobs', list);
  // The API cannot filter by the original job.
  const page = await read<JobPage>('JobService/ListJobs', { ...list, origin: 'JOB_ORIGIN_REPLAY', pageSize: 1000 });
  return { ...page, jobs: page.jobs?.filter((job) => job.metadata?.['muster-replay-of'] === replayOf) };
};

export const gather = async (request: object, wanted: number, next?: string, calls = CALLS): Promise<Found> => {
  const jobs: Job[] = [];
  for (let made = 0; made < calls && jobs.length < wanted && (next || !made); made += 1) {
    const page = await readPage({ ...request, pageSize: Math.min(1000, wanted - jobs.length), pageToken: next });
    // A node of release 0.4 ignores the filter for unread signals.
    jobs.push(...(page.jobs ?? []).filter((job) => !(request as JobFilter).unreadSignals || (job.unreadSignals && !job.successor && !job.redrivenAs)));
    next = page.nextPageToken;
  }
  return { jobs, next };
};
