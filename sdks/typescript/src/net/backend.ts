import type { DescMethod, MessageJsonType } from "@bufbuild/protobuf";
import type { EnqueuedJson, JobJson, JobSpecJson } from "../gen/muster/v1/jobs_pb.js";
import type { Settings } from "./settings.js";

export interface CallOptions {
  tenant: string | undefined;
  /** The id of the object that the request creates, for error reports. */
  id?: string;
  /** Milliseconds for which the node may hold the request before it responds. */
  hold?: number;
  /** Milliseconds for which the request is retried in addition to the client's timeout. */
  extraTime?: number;
  signal?: AbortSignal;
  /** Do not retry if a quota, the backlog, the memory or the disks are full. */
  failIfFull?: boolean;
  /** Allow the cluster to store the request's jobs in several log entries. */
  divisible?: boolean;
}

export type Request<M extends DescMethod> = MessageJsonType<M["input"]>;
export type Response<M extends DescMethod> = MessageJsonType<M["output"]>;

/** The operations that a client needs from a cluster. `muster-jobs/testing` implements them in memory. */
export interface Backend {
  /** Where workers connect. A test double has no cluster. */
  readonly settings?: Settings;
  call<M extends DescMethod>(method: M, request: Request<M>, options: CallOptions): Promise<Response<M>>;
  /** Enqueues one job. Concurrent calls share requests. */
  enqueue(spec: JobSpecJson): Promise<EnqueuedJson>;
  /** Enqueues jobs in order. Each has its own result. */
  enqueueMany(specs: JobSpecJson[], atomic: boolean): Promise<PromiseSettledResult<EnqueuedJson>[]>;
  /** The job after each change, until it finishes. */
  watch(id: string, options: CallOptions): AsyncIterable<JobJson>;
  /** Records a node that a worker has discovered. */
  addNode(address: string): void;
  /** Lets a test double see the options from which a spec was built. */
  described?(spec: JobSpecJson, options: object): void;
  /** Lets a test double record the jobs that an outbox would insert. */
  replaceOutbox?(specs: JobSpecJson[]): Promise<unknown>;
  close(): Promise<void>;
}
