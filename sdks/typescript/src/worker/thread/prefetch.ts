// Decides how many jobs a worker leases in advance. A prefetched job would hold a shared concurrency limit without
// using it, while other tenants wait.

import { now } from "../../core/time.js";
import { Isolation, type LeasedJob } from "../../gen/muster/v1/workers_pb.js";

/** How long a job that holds a shared limit may wait for a slot, in milliseconds. */
const SHARED_WAIT_MAX = 1_000;
/** How long after a job with a shared limit another job must arrive for prefetching to resume, in milliseconds. */
const PAUSE = 60_000;

/** Returns the time by which a job that has just arrived must have a slot. An isolated suspect keeps its turn. */
export function placeBy({ holdsSharedLimit, isolation }: LeasedJob): number {
  return holdsSharedLimit && isolation === Isolation.UNSPECIFIED ? now() + SHARED_WAIT_MAX : Infinity;
}

export class Prefetch {
  #resumesAt: number | undefined;

  constructor(private readonly configured: number) {}

  get slots(): number {
    return this.#resumesAt === undefined ? this.configured : 0;
  }

  onArrival(job: LeasedJob): void {
    if (job.holdsSharedLimit) this.#resumesAt = now() + PAUSE;
    else if (this.#resumesAt !== undefined && now() >= this.#resumesAt) this.#resumesAt = undefined;
  }
}
