// Tracks the worker's provisional suspensions, and sends their amendments. An amendment that is dropped or cannot be
// sent only delays its job until the recheck.

import { now, SECOND } from "../../core/time.js";
import type { LeasedJob } from "../../gen/muster/v1/workers_pb.js";
import type { Amendment } from "../messages.js";
import type { HandlerProcess } from "./process.js";
import type { Session } from "./session.js";

/** The limit of the watched suspensions, and of each tenant's unsent amendments. */
const ENTRIES_MAX = 100_000;
const BATCH_MAX = 1000;
/** The interval at which suspensions become final, and at which a failed call is retried. */
const INTERVAL = SECOND;

interface Watched {
  readonly tenant: string;
  readonly fence: bigint;
  readonly process: HandlerProcess;
  readonly finalAt: number;
}

export class Suspensions {
  /** By job id. */
  readonly #watched = new Map<string, Watched>();
  /** By tenant. */
  readonly #unsent = new Map<string, Amendment[]>();
  #checkAt = 0;
  /** Infinite during a call. */
  #callAt = 0;

  /** Makes a suspension final after `duration`, unless its job is amended or its process exits first. */
  watch({ id, tenant, fence }: LeasedJob, process: HandlerProcess, duration: number): void {
    if (this.#watched.size >= ENTRIES_MAX || this.#watched.has(id)) return;
    this.#watched.set(id, { tenant, fence, process, finalAt: now() + duration });
    process.watched++;
  }

  /** Stops watching the job's suspension, unless it is newer than this attempt. */
  forget(jobId: string, fence: bigint): void {
    const watched = this.#watched.get(jobId);
    if (!watched || watched.fence > fence) return;
    this.#watched.delete(jobId);
    watched.process.watched--;
  }

  /** The handlers of a process that has exited may have been busy, so their jobs must be rechecked. */
  forgetProcess(gone: HandlerProcess): void {
    if (gone.watched === 0) return;
    for (const [jobId, { process, fence }] of this.#watched) if (process === gone) this.forget(jobId, fence);
  }

  amend(amendment: Amendment): void {
    const unsent = this.#unsent.get(amendment.tenant) ?? [];
    if (unsent.length < ENTRIES_MAX) unsent.push(amendment);
    this.#unsent.set(amendment.tenant, unsent);
  }

  tick(): void {
    const time = now();
    if (time < this.#checkAt) return;
    this.#checkAt = time + INTERVAL;
    for (const [jobId, { tenant, fence, process, finalAt }] of this.#watched) {
      if (time < finalAt || process.blocked) continue;
      this.forget(jobId, fence);
      this.amend({ jobId, tenant, fence, isFinal: true });
    }
  }

  startCall(session: Session): void {
    if (this.#unsent.size > 0 && now() >= this.#callAt) void this.#call(session);
  }

  async #call(session: Session): Promise<void> {
    const [[tenant, unsent] = ["", []]] = this.#unsent;
    const batch = unsent.splice(0, BATCH_MAX);
    // The tenants take turns.
    this.#unsent.delete(tenant);
    if (unsent.length > 0) this.#unsent.set(tenant, unsent);
    this.#callAt = Infinity;
    const isDone = await session.amendSuspensions(tenant, batch);
    if (!isDone) for (const amendment of batch) this.amend(amendment);
    this.#callAt = isDone ? 0 : now() + INTERVAL;
    session.wake();
  }
}
