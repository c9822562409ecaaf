import { format } from "node:util";
import { buildAll, CALL_JOBS_MAX } from "../client/enqueue.js";
import { failure, type JobFailure, type JobState } from "../client/info.js";
import type { AnyJob, EnqueueOptions, JobRequest } from "../client/job.js";
import type { Scope } from "../client/scope.js";
import * as check from "../core/check.js";
import { eventOwner, fromPayload } from "../core/codec.js";
import { DecryptionError, InvalidArgumentError, messageOf, RequestError } from "../core/errors.js";
import { decodeJson, decodeJsonOrBytes, encodeJson, validate } from "../core/json.js";
import { isDebug, replayOf } from "../core/metadata.js";
import { toBase64, truncate } from "../core/text.js";
import { now } from "../core/time.js";
import { traceProcess, traceSend } from "../core/tracing.js";
import { BatchService } from "../gen/muster/v1/batches_pb.js";
import { JobState as WireState } from "../gen/muster/v1/jobs_pb.js";
import { WorkerService } from "../gen/muster/v1/workers_pb.js";
import { Children } from "./children.js";
import type { Handler, JobContext, Middleware, ParentResult, ReceivedEvent } from "./context.js";
import type { Note, Outcome, StopReason } from "./messages.js";
import { failureOutcome, JobStopped, Permanent, Retry, sealFailure, workerError } from "./outcome.js";
import { payloadOf, type StartedJob } from "./start.js";

const RESULT_BYTES_MAX = 64 << 10;
const LINE_BYTES_MAX = 4 << 10;
/** The cluster keeps 16 KiB of an attempt's log and charges 16 bytes per line, so earlier lines would be dropped anyway. */
const LINES_MAX = 1024;
const PROGRESS_BYTES_MAX = 512;
const ENCRYPTED_PROGRESS_BYTES_MAX = 256;

export interface Registration<State> {
  /** Undefined for the fallback handler. */
  job: AnyJob | undefined;
  handler: Handler<never, unknown, State>;
}

/** An attempt's link to the worker that runs it. */
export interface Host {
  note(fence: bigint, note: Note): void;
  /** Delivers pending stop requests without returning to the event loop. */
  poll(): void;
}

/** One run of a handler. It is also the context that the handler receives. */
export class Attempt<State> implements JobContext<State> {
  readonly #job: StartedJob;
  readonly #scope: Scope;
  readonly #host: Host;
  #controller: AbortController | undefined;
  #stopped: JobStopped | undefined;
  #finished = false;
  #stepNames: Set<string> | undefined;
  #children: Children | undefined;
  #parents: Record<string, ParentResult> | undefined;

  readonly id: string;
  readonly tenant: string;
  readonly queue: string;
  readonly kind: string;
  readonly version: number;
  readonly attempt: number;
  readonly maxAttempts: number;
  readonly fence: bigint;
  readonly metadata: Record<string, string>;
  readonly limitKeys: string[];
  readonly orderingKey: string | undefined;
  readonly sequence: bigint;
  readonly batch: string | undefined;
  readonly replayOf: string | undefined;
  readonly debug: boolean;
  /** The error that ended the attempt. */
  thrown: unknown;
  started = false;

  constructor(
    job: StartedJob,
    scope: Scope,
    host: Host,
    readonly state: State,
  ) {
    this.#job = job;
    this.#scope = scope.withTenant(job.tenant);
    this.#host = host;
    this.id = job.id;
    this.tenant = job.tenant;
    this.queue = job.queue;
    this.kind = job.kind;
    this.version = job.schemaVersion || 1;
    this.attempt = job.attempt;
    this.maxAttempts = job.maxAttempts;
    this.fence = job.fence;
    this.metadata = job.metadata;
    this.limitKeys = job.limitKeys;
    this.orderingKey = job.orderingKey || undefined;
    this.sequence = job.sequence;
    this.batch = job.batch || undefined;
    this.replayOf = replayOf(job.metadata);
    this.debug = isDebug(job.metadata);
  }

  get host(): Host {
    return this.#host;
  }

  get stopped(): boolean {
    return this.#stopped !== undefined;
  }

  /** Created on demand, because an AbortController costs more than the rest of a short attempt. */
  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#stopped) this.#controller.abort(this.#stopped);
    return this.#controller.signal;
  }

  get parents(): Record<string, ParentResult> {
    const { codec } = this.#scope;
    return (this.#parents ??= Object.fromEntries(
      this.#job.parents.map(({ name, jobId, kind, state, result, error, leftOut }) => {
        const owner = { tenant: this.tenant, kind };
        const parent: ParentResult = {
          id: jobId,
          kind,
          state: WireState[state]?.toLowerCase() as JobState,
          result: decodeJsonOrBytes(codec.openResult(owner, result)),
          error: failure(codec, owner, error),
          omitted: leftOut,
        };
        return [name, parent];
      }),
    ));
  }

  get event(): ReceivedEvent | undefined {
    if (!this.#job.event) return undefined;
    const { id, name, payload } = this.#job.event;
    return {
      id,
      name,
      payload: fromPayload("event", this.#scope.codec.openPayload(eventOwner(this.tenant, name), payloadOf(payload))),
    };
  }

  readonly throwIfStopped = (): void => {
    this.#host.poll();
    if (this.#stopped) throw this.#stopped;
  };

  readonly timeLeft = (): number => Math.max(0, this.#job.deadline - now());

  readonly heartbeat = (): void => this.#note({});

  readonly progress = (done: number, total = 0, options: { unit?: string; message?: string } = {}): void => {
    const count = (field: string, value: number): number =>
      check.integer(field, typeof value === "number" ? Math.floor(value) : value, 0, Number.MAX_SAFE_INTEGER);
    const { unit = "", message = "" } = check.options("options", options, ["unit", "message"]);
    this.#note({
      progress: {
        done: count("done", done),
        total: count("total", total),
        unit: truncate(String(unit), 32),
        message: this.#scope.codec.sealText(
          this,
          truncate(String(message), PROGRESS_BYTES_MAX),
          ENCRYPTED_PROGRESS_BYTES_MAX,
        ),
      },
    });
  };

  readonly log = (...values: unknown[]): void => {
    const lines = format(...values)
      .replace(/\r?\n$/, "")
      .split(/\r?\n/)
      .slice(-LINES_MAX);
    this.#note({ lines: lines.map((line) => this.#scope.codec.sealText(this, truncate(line, LINE_BYTES_MAX))) });
  };

  readonly logDebug = (...values: unknown[]): void => {
    if (this.debug) this.log(...values);
  };

  readonly checkpoint = (value: unknown): void => {
    this.#note({ checkpoint: this.#seal("checkpoint", this.#encode("checkpoint", value), "CheckpointTooLarge") });
  };

  readonly resume = <T>(): T | undefined => {
    try {
      return decodeJsonOrBytes(this.#scope.codec.openResult(this, this.#job.checkpoint)) as T | undefined;
    } catch (error) {
      if (!(error instanceof DecryptionError)) throw error;
      // Every later attempt would receive the same checkpoint, so failing would make the job dead.
      this.log(`Restarting without the checkpoint: ${error.message}`);
      return undefined;
    }
  };

  readonly step = async <T>(name: string, run: () => T | Promise<T>): Promise<T> => {
    const names = (this.#stepNames ??= new Set());
    try {
      check.callable("run", run);
      if (names.has(check.text("step", name, 128, 1)))
        check.invalid("step", name, "a name that this attempt has not used");
    } catch (error) {
      throw workerError(Permanent, "StepNotKept", error);
    }
    names.add(name);
    try {
      const completed = this.#job.steps.find((step) => step.name === name);
      return (completed ? this.#readStep(name, completed.result) : await this.#runStep(name, run)) as T;
    } catch (error) {
      // The handler may catch the error and try the step again.
      names.delete(name);
      throw error;
    }
  };

  readonly onSuccess = (job: AnyJob, input: unknown, options: EnqueueOptions = {}): void => {
    if (this.#finished) throw new InvalidArgumentError("onSuccess", "was called after the handler returned");
    (this.#children ??= new Children(this.#scope, this.metadata)).add({ job, input, options });
  };

  readonly extendBatch = async (requests: readonly JobRequest[]): Promise<void> => {
    const jobs = await buildAll(this.#scope, requests, CALL_JOBS_MAX);
    if (jobs.length === 0) return;
    const request = { jobId: this.id, fence: String(this.fence), jobs };
    await traceSend(jobs, () => this.#scope.call(BatchService.method.extendBatch, request), {
      request,
      inherited: this.metadata,
    });
  };

  stop(reason: StopReason): void {
    // A lost lease overrides the other reasons, because nothing that the handler does afterwards is recorded.
    if (!this.#stopped || reason === "leaseLost") this.#stopped = new JobStopped(reason);
    this.#controller?.abort(this.#stopped);
  }

  /** The outcome of this attempt if its process exits with this error. */
  crashed(error: JobFailure): Outcome {
    return { type: "failed", error: sealFailure(error, this.#scope.codec, this), permanent: false, crashed: true };
  }

  /** Runs the handler inside the middleware. Never rejects. */
  run(registration: Registration<State> | undefined, middleware: readonly Middleware<State>[]): Promise<Outcome> {
    this.started = true;
    return traceProcess(
      this,
      () => this.#run(registration, middleware),
      (outcome) => {
        if (outcome.type !== "failed" || this.stopped) return undefined;
        // The error messages of encrypted jobs are confidential.
        return this.#scope.codec.keyring ? { class: outcome.error.class } : outcome.error;
      },
    );
  }

  async #run(
    registration: Registration<State> | undefined,
    middleware: readonly Middleware<State>[],
  ): Promise<Outcome> {
    try {
      if (!registration)
        throw workerError(
          Retry,
          "NoHandler",
          `No handler is registered for kind ${this.kind}, version ${this.version}`,
        );
      const next = async (index: number): Promise<unknown> => {
        const layer = middleware[index];
        if (layer) return layer(this, () => next(index + 1));
        const input = this.#input(registration.job);
        return registration.handler((input instanceof Promise ? await input : input) as never, this);
      };
      const output = await next(0);
      this.#finished = true;
      const plain = this.#encode("result", output);
      const schema = registration.job?.output;
      if (schema) await this.#require("Encode", async () => validate("result", schema, decodeJson("result", plain)));
      const added = this.#children;
      const children = added && (await this.#require("ChildRefused", () => added.finish()));
      const result = plain.length > 0 ? this.#seal("result", plain, "ResultTooLarge") : undefined;
      return { type: "succeeded", result, children };
    } catch (error) {
      this.#finished = true;
      this.thrown = error;
      return failureOutcome(error, this.#scope.codec, this);
    }
  }

  async #require<T>(errorClass: string, condition: () => Promise<T>): Promise<T> {
    try {
      return await condition();
    } catch (error) {
      throw error instanceof InvalidArgumentError ? workerError(Permanent, errorClass, error) : error;
    }
  }

  #input(job: AnyJob | undefined): unknown {
    const reject = (error: unknown): never => {
      // Another worker may have the key, and a schema that throws may depend on a service, so both are retried.
      if (error instanceof DecryptionError) throw workerError(Retry, "Encrypted", error);
      throw error instanceof InvalidArgumentError ? workerError(Permanent, "InvalidPayload", error) : error;
    };
    try {
      const payload = this.#scope.codec.openPayload(this, this.#job.payload, this.metadata["muster-event"]);
      const input = validate("input", job?.input, fromPayload("input", payload));
      return input instanceof Promise ? input.catch(reject) : input;
    } catch (error) {
      return reject(error);
    }
  }

  #note(note: Note): void {
    if (!this.#finished) this.#host.note(this.fence, note);
  }

  #encode(field: string, value: unknown): Uint8Array {
    try {
      return encodeJson(field, value);
    } catch (error) {
      throw workerError(Permanent, "Encode", error);
    }
  }

  #seal(subject: string, plain: Uint8Array, errorClass: string): Uint8Array {
    const sealed = this.#scope.codec.sealResult(this, this.id, plain);
    if (sealed.length <= RESULT_BYTES_MAX) return sealed;
    throw workerError(
      Permanent,
      errorClass,
      `The ${subject} has ${sealed.length} bytes; the limit is ${RESULT_BYTES_MAX}`,
    );
  }

  #readStep(name: string, stored: Uint8Array): unknown {
    try {
      return decodeJson("result", this.#scope.codec.openResult(this, stored));
    } catch (error) {
      const message = `The result of step "${name}" cannot be read: ${messageOf(error)}`;
      throw error instanceof DecryptionError
        ? workerError(Retry, "StepEncrypted", message)
        : workerError(Permanent, "StepUnreadable", message);
    }
  }

  async #runStep(name: string, run: () => unknown): Promise<unknown> {
    this.#host.poll();
    if (this.#stopped?.reason === "leaseLost") throw this.#stopped;
    const plain = this.#encode(`step "${name}"`, await run());
    const result = toBase64(this.#seal(`result of step "${name}"`, plain, "StepNotKept"));
    try {
      await this.#scope.call(WorkerService.method.keepStep, {
        jobId: this.id,
        fence: String(this.fence),
        step: { name, result },
      });
    } catch (error) {
      // The cluster would reject the step's name or size again, each time after the step has run.
      const permanent = error instanceof RequestError && error.code === "invalid_argument" && error.field !== "level";
      throw workerError(
        permanent ? Permanent : Retry,
        "StepNotKept",
        `Step "${name}" could not be stored: ${messageOf(error)}`,
      );
    }
    return decodeJson("result", plain);
  }
}
