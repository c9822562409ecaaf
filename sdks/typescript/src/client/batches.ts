import * as check from "../core/check.js";
import { newId } from "../core/id.js";
import { traceSend } from "../core/tracing.js";
import { BatchService } from "../gen/muster/v1/batches_pb.js";
import { type BulkOptions, enqueueMany } from "./enqueue.js";
import type { EnqueuedJob } from "./handle.js";
import { date, enumName } from "./info.js";
import type { JobRequest } from "./job.js";
import { type Scope, SpecBuilder } from "./scope.js";
import { type CancelOptions, graceOf, waitFor, type WaitOptions } from "./wait.js";
import { createWatchToken, type WatchToken, type WatchTokenOptions } from "./watch-token.js";

export interface BatchOptions {
  /** A UUID. Default: a new one. Opening the same id again finds the existing batch. */
  id?: string;
  name?: string;
  /** The id of the open batch that contains this one. */
  parent?: string;
  /** Enqueued when the batch is sealed and all its jobs have succeeded. */
  onSuccess?: JobRequest;
  /** Enqueued when the batch first finishes, in any state. */
  onComplete?: JobRequest;
  /** Enqueued when the first job dies or expires. */
  onFailure?: JobRequest;
}

export interface BatchInfo {
  id: string;
  name: string;
  state: "open" | "running" | "succeeded" | "failed" | "cancelled" | "cancelling";
  createdAt: Date | undefined;
  endedAt: Date | undefined;
  jobs: number;
  pending: number;
  succeeded: number;
  dead: number;
  cancelled: number;
  expired: number;
  /** Ids of the callback jobs that have been enqueued. */
  callbacks: { onSuccess?: string; onComplete?: string; onFailure?: string };
}

/** A reference to a batch. */
export class BatchHandle {
  readonly #scope: Scope;
  readonly id: string;

  /** @internal */
  constructor(scope: Scope, id: string) {
    this.#scope = scope;
    this.id = id;
  }

  /** @internal */
  get tenant(): string | undefined {
    return this.#scope.tenant;
  }

  /** Enqueues jobs in this batch, like `Muster.enqueueMany`. */
  add<Result>(jobs: readonly JobRequest<Result>[], options: BulkOptions = {}): Promise<EnqueuedJob<Result>[]> {
    return enqueueMany(this.#scope, jobs, options, this.id);
  }

  /** Declares that all jobs have been added. A batch finishes only after it is sealed. */
  async seal(): Promise<void> {
    await this.#scope.call(BatchService.method.sealBatch, { id: this.id });
  }

  get(): Promise<BatchInfo> {
    return this.#get();
  }

  /** Waits until the batch has finished. */
  wait(options: WaitOptions = {}): Promise<BatchInfo> {
    return waitFor(`Batch ${this.id}`, options, async (signal) => {
      const info = await this.#get(signal);
      return ["succeeded", "failed", "cancelled"].includes(info.state) ? info : undefined;
    });
  }

  async cancel(options: CancelOptions = {}): Promise<void> {
    await this.#scope.call(BatchService.method.cancelBatch, { id: this.id, grace: graceOf(options) });
  }

  /** Redrives the dead and expired jobs, and returns their number. */
  async retry(): Promise<number> {
    return Number((await this.#scope.call(BatchService.method.retryBatch, { id: this.id })).jobs ?? 0);
  }

  /** Creates a token with which a browser can watch this batch through `muster-jobs/browser`. */
  watchToken(options: WatchTokenOptions = {}): Promise<WatchToken> {
    return createWatchToken(this.#scope, { batchId: this.id }, options);
  }

  async #get(signal?: AbortSignal): Promise<BatchInfo> {
    const { batch = {} } = await this.#scope.call(BatchService.method.getBatch, { id: this.id }, { signal });
    return {
      id: this.id,
      name: batch.name ?? "",
      state: enumName<BatchInfo["state"]>("BATCH_STATE_", batch.state) ?? "open",
      createdAt: date(batch.createdAt),
      endedAt: date(batch.endedAt),
      jobs: Number(batch.jobs ?? 0),
      pending: Number(batch.pending ?? 0),
      succeeded: Number(batch.succeeded ?? 0),
      dead: Number(batch.dead ?? 0),
      cancelled: Number(batch.cancelled ?? 0),
      expired: Number(batch.expired ?? 0),
      callbacks: {
        onSuccess: batch.onSuccess?.jobId,
        onComplete: batch.onComplete?.jobId,
        onFailure: batch.onFailure?.jobId,
      },
    };
  }
}

export async function openBatch(scope: Scope, options: BatchOptions): Promise<BatchHandle> {
  check.options("options", options, ["id", "name", "parent", "onSuccess", "onComplete", "onFailure"]);
  const id = check.uuid("id", options.id ?? newId());
  const builder = new SpecBuilder(scope);
  const [onSuccess, onComplete, onFailure] = [options.onSuccess, options.onComplete, options.onFailure].map((job) =>
    job === undefined ? undefined : builder.nested(job, "a batch callback", id),
  );
  const name = check.optional(check.text, "name", options.name, 128);
  const parent = check.optional(check.uuid, "parent", options.parent);
  await builder.pending;
  await traceSend(
    [onSuccess, onComplete, onFailure].filter((spec) => spec !== undefined),
    () => scope.call(BatchService.method.openBatch, { id, name, parent, onSuccess, onComplete, onFailure }, { id }),
  );
  return new BatchHandle(scope, id);
}
