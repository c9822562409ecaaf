// The queues of the tenant. A node lists only those with live jobs or settings, so the quickest ones would come and go with every answer.

import { read } from './api';
import { tenant } from './route';
import type { Queue } from './types';

/** How long one that ran empty is still shown. */
const LINGER = 600_000;

/** When each was listed last, by tenant. */
const listed = new Map<string, Map<string, number>>();

export const findQueues = async (): Promise<{ queues: Queue[] }> => {
  const seen = listed.get(tenant.value) ?? new Map<string, number>();
  listed.set(tenant.value, seen);
  const { queues = [] } = await read<{ queues?: Queue[] }>('QueueService/ListQueues');
  const now = new Map(queues.map((queue) => [queue.name, queue]));
  for (const name of now.keys()) seen.set(name, performance.now());
  for (const [name, at] of seen) if (performance.now() - at > LINGER) seen.delete(name);
  return { queues: [...seen.keys()].sort().map((name) => now.get(name) ?? { name }) };
};
