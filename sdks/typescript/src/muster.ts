import { BatchHandle, type BatchOptions, openBatch } from "./client/batches.js";
import { type BulkOptions, enqueue, enqueueMany } from "./client/enqueue.js";
import { Events } from "./client/events.js";
import { type EnqueuedJob, JobHandle, type SignalOptions } from "./client/handle.js";
import { checkDefinition, type EnqueueOptions, type JobDefinition, type JobRequest } from "./client/job.js";
import { Outbox, type OutboxOptions } from "./client/outbox.js";
import { Schedules } from "./client/schedules.js";
import { type EnqueueMiddleware, Scope } from "./client/scope.js";
import { type SignalledJob, signalWithStart } from "./client/signal-with-start.js";
import { ensureTenant } from "./client/tenants.js";
import type { OutboxConnection } from "./client/transaction.js";
import { runWorkflow, WorkflowHandle, type WorkflowJobs, type WorkflowOptions } from "./client/workflows.js";
import * as check from "./core/check.js";
import { Codec } from "./core/codec.js";
import { InvalidArgumentError } from "./core/errors.js";
import { Keyring } from "./core/keyring.js";
import type { Backend } from "./net/backend.js";
import { Cluster } from "./net/cluster.js";
import { CONNECTION_OPTIONS, type ConnectionOptions, environment, resolveSettings } from "./net/settings.js";
import type { WorkerOptions } from "./worker/options.js";
import { Worker } from "./worker/worker.js";

export interface MusterOptions extends ConnectionOptions {
  /** Default: `MUSTER_TENANT`, or the API key's only tenant, or `default`. */
  tenant?: string;
  /** Encrypts payloads, results and error texts. Default: the file named by `MUSTER_KEYRING`. `null` turns that off. */
  keyring?: Keyring | null;
  middleware?: readonly EnqueueMiddleware[];
  /** Receive large integers in payloads and job results as rounded numbers. Default: they are `bigint` values. */
  roundIntegers?: boolean;
}

function resolveKeyring(keyring: Keyring | null | undefined): Keyring | undefined {
  if (keyring === null) return undefined;
  if (keyring instanceof Keyring) return keyring;
  if (keyring !== undefined)
    throw new InvalidArgumentError("keyring", "expected the result of Keyring.read() or Keyring.parse()");
  const file = environment("MUSTER_KEYRING");
  return file === undefined ? undefined : Keyring.read(file);
}

/** A client of a Muster cluster. It connects on first use; create one and share it. */
export class Muster {
  readonly #scope: Scope;
  readonly schedules: Schedules;
  readonly events: Events;

  constructor(options?: MusterOptions);
  /** @internal */
  constructor(options: MusterOptions, connect: (tenant: string | undefined) => Backend);
  constructor(options: MusterOptions = {}, connect?: (tenant: string | undefined) => Backend) {
    check.options("options", options, [...CONNECTION_OPTIONS, "tenant", "keyring", "middleware", "roundIntegers"]);
    const keyring = resolveKeyring(options.keyring);
    // Ciphertext is bound to its tenant, so a client that encrypts cannot let the cluster choose one.
    const tenant = check.optional(
      check.name,
      "tenant",
      options.tenant ?? environment("MUSTER_TENANT") ?? (keyring && "default"),
    );
    const middleware = check
      .list("middleware", options.middleware ?? [], 100)
      .map((item) => check.callable("middleware", item));
    const codec = new Codec(keyring, check.boolean("roundIntegers", options.roundIntegers ?? false));
    const backend = connect?.(tenant) ?? new Cluster(resolveSettings(options), tenant);
    this.#scope = new Scope(backend, codec, middleware, tenant);
    this.schedules = new Schedules(this.#scope);
    this.events = new Events(this.#scope);
  }

  /** @internal */
  get scope(): Scope {
    return this.#scope;
  }

  /** Enqueues a job. It resolves once a majority of the nodes have stored the job. Concurrent calls share requests. */
  enqueue<Input, Result>(
    job: JobDefinition<Input, unknown, unknown, Result>,
    input: NoInfer<Input>,
    options: EnqueueOptions = {},
  ): Promise<EnqueuedJob<Result>> {
    return enqueue(this.#scope, { job, input, options });
  }

  /** Enqueues many jobs. If some fail, it throws a `BulkEnqueueError` with the result of each. */
  enqueueMany<Result>(jobs: readonly JobRequest<Result>[], options: BulkOptions = {}): Promise<EnqueuedJob<Result>[]> {
    return enqueueMany(this.#scope, jobs, options);
  }

  /** Signals the job that holds the request's unique key. If there is none, enqueues the request with the signal. */
  signalWithStart<Result>(
    job: JobRequest<Result>,
    name: string,
    payload?: unknown,
    options: SignalOptions = {},
  ): Promise<SignalledJob<Result>> {
    return signalWithStart(this.#scope, job, name, payload, options);
  }

  /** Enqueues jobs inside the transaction of a PostgreSQL connection. It makes no request to the cluster. */
  outbox(connection: OutboxConnection, options: OutboxOptions = {}): Outbox {
    return new Outbox(this.#scope, connection, options);
  }

  /** A reference to an existing job. Its definition gives the result a type and a schema. */
  job<Result = unknown>(id: string, definition?: JobDefinition<never, unknown, unknown, Result>): JobHandle<Result> {
    return new JobHandle(this.#scope, check.uuid("id", id), definition && checkDefinition(definition).output);
  }

  /** Enqueues a graph of jobs atomically. */
  runWorkflow<Name extends string>(jobs: WorkflowJobs<Name>, options: WorkflowOptions = {}): Promise<WorkflowHandle> {
    return runWorkflow(this.#scope, jobs, options);
  }

  /** A reference to an existing workflow. */
  workflow(id: string): WorkflowHandle {
    return new WorkflowHandle(this.#scope, check.uuid("id", id));
  }

  /** Creates an empty batch. Add jobs to it, then seal it. */
  openBatch(options: BatchOptions = {}): Promise<BatchHandle> {
    return openBatch(this.#scope, options);
  }

  /** A reference to an existing batch. */
  batch(id: string): BatchHandle {
    return new BatchHandle(this.#scope, check.uuid("id", id));
  }

  /**
   * Creates a tenant unless it exists, and returns whether it did. The tenant gets the default settings, or those of the
   * template if the client has a provisioning key.
   */
  ensureTenant(name: string): Promise<boolean> {
    return ensureTenant(this.#scope, name);
  }

  /** Creates a worker. Register its handlers, then call `run`. */
  worker<State = undefined>(options: WorkerOptions<State> = {}): Worker<State> {
    return new Worker(this.#scope, options);
  }

  /** Waits for pending enqueues, then aborts all other requests. A process can also exit without calling it. */
  close(): Promise<void> {
    return this.#scope.backend.close();
  }
}
