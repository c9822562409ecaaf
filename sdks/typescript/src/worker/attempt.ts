import { format } from "node:util";
import { buildAll, CALL_JOBS_MAX } from "../client/enqueue.js";
import { failure, type JobFailure, type JobState } from "../client/info.js";
import type { AnyJob, EnqueueOptions, JobRequest } from "../client/job.js";
import type { Scope } from "../client/scope.js";
import * as check from "../core/check.js";
import { eventOwner, fromPayload } from "../core/codec.js";
import { DecryptionError, InvalidArgumentError, RequestError } from "../core/errors.js";
import { decodeJson, decodeJsonOrBytes, validate } from "../core/json.js";
import { isDebug, replayOf } from "../core/metadata.js";
import { truncate } from "../core/text.js";
import { now } from "../core/time.js";
import { traceProcess, traceSend } from "../core/tracing.js";
import { BatchService } from "../gen/muster/v1/batches_pb.js";
import { JobState as WireState } from "../gen/muster/v1/jobs_pb.js";
import { callWithCapacity, capacityDelay } from "./capacity.js";
import { Children } from "./children.js";
import type { FailedJob, Handler, JobContext, Middleware, ParentResult } from "./context.js";
import { Continuation } from "./continuation.js";
import { failedJobOf } from "./failed-job.js";
import { Layers } from "./layers.js";
import type { Host, Note, Outcome, StopReason } from "./messages.js";
import { failureOutcome, JobStopped, Permanent, Retry, sealFailure, snoozeIfUncaught, workerError } from "./outcome.js";
import { payloadOf, type StartedJob } from "./start.js";
import type { DurableCalls, ReceivedEvent, StepOptions } from "./steps/api.js";
import { CheckpointGuard } from "./steps/checkpoints.js";
import { notKept } from "./steps/errors.js";
import { hasLevel6 } from "./steps/owner.js";
import type { StepFunction } from "./steps/runner.js";
import { Steps } from "./steps/steps.js";
import { Waits } from "./steps/waits.js";
import { CHECKPOINT_LIMIT, encodeValue, RESULT_LIMIT, sealValue } from "./values.js";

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

/** One run of a handler. It is also the context that the handler receives. */
export class Attempt<State> implements JobContext<State> {
  readonly #job: StartedJob;
  readonly #scope: Scope;
  readonly #host: Host;
  readonly #layers = new Layers();
  #controller: AbortController | undefined;
  #hasReadSignal = false;
  #stopped: JobStopped | undefined;
  #finished = false;
  #steps: Steps | undefined;
  #waits: Waits | undefined;
  #children: Children | undefined;
  #checkpointGuard: CheckpointGuard | undefined;
  /** The value of `#requiredCalls` at the first `resume`. A checkpoint cannot make a retry skip those calls. */
  #callsBeforeResume = 0;
  #parents: Record<string, ParentResult> | undefined;
  #failedJob: FailedJob | undefined;
  #continuation: Continuation | undefined;
  /** Settles when the steps of a handler that has called `continueWith` have finished. Its middleware then continues. */
  #continuing: Promise<void> | undefined;
  #warnings: Set<string> | undefined;
  #notedAt = 0;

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
  /** Whether a group handler runs the job. */
  grouped = false;

  constructor(
    job: StartedJob,
    scope: Scope,
    host: Host,
    readonly state: State,
  ) {
    this.#job = job;
    this.#scope = scope.forAttempt(job.tenant, hasLevel6(job));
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

  get slots(): number {
    return this.#job.slots;
  }

  get generation(): number {
    return this.#job.rare?.generation ?? 0;
  }

  get failedJob(): FailedJob | undefined {
    const failed = this.#job.rare?.failedJob;
    return failed && (this.#failedJob ??= failedJobOf(this.#scope.codec, this.tenant, failed));
  }

  get stopped(): boolean {
    return this.#stopped !== undefined;
  }

  get suspended(): boolean {
    return this.#steps?.driver.interruption?.suspension !== undefined;
  }

  get signal(): AbortSignal {
    const caller = this.#steps?.functions.caller;
    if (!caller) this.#hasReadSignal = true;
    return caller?.signal ?? this.#signal;
  }

  /** Created on demand, because an AbortController costs more than the rest of a short attempt. */
  get #signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#stopped) this.#controller.abort(this.#stopped);
    return this.#controller.signal;
  }

  get #isReplaying(): boolean {
    return this.#job.timeline !== undefined && this.#useSteps().journal.replaying;
  }

  get #isInStep(): boolean {
    return this.#steps?.functions.caller !== undefined;
  }

  /** The number of follow-up jobs and received signals, which a later run must add and receive again. */
  get #requiredCalls(): number {
    return (this.#children?.count ?? 0) + (this.#steps?.journal.readSignals?.size ?? 0);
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
          result: codec.deliver(decodeJsonOrBytes(codec.openResult(owner, result))),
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
    const { codec } = this.#scope;
    const plain = codec.openPayload(eventOwner(this.tenant, name), payloadOf(payload));
    return { id, name, payload: codec.deliver(fromPayload("event", plain)) };
  }

  readonly throwIfStopped = (): void => {
    this.#host.poll();
    if (!this.#stopped) return;
    if (!this.#isInStep) this.#useSteps().latch.observe();
    throw this.#stopped;
  };

  readonly timeLeft = (): number => Math.max(0, this.#job.deadline - now());

  readonly heartbeat = (): void => this.#note({});

  readonly progress = (done: number, total = 0, options: { unit?: string; message?: string } = {}): void => {
    const count = (field: string, value: number): number =>
      check.integer(field, typeof value === "number" ? Math.floor(value) : value, 0, Number.MAX_SAFE_INTEGER);
    const { unit = "", message = "" } = check.options("options", options, ["unit", "message"]);
    const note = {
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
    };
    if (!this.#isReplaying) return this.#note(note);
    // The job still shows the progress of the earlier run, which must not move backwards.
    this.#useSteps().journal.afterReplay = () => this.#note(note);
    this.heartbeat();
  };

  readonly log = (...values: unknown[]): void => {
    // An earlier run of the handler has logged these lines.
    if (this.#isReplaying) return this.heartbeat();
    this.#log(values);
  };

  #log(values: unknown[]): void {
    const lines = format(...values)
      .replace(/\r?\n$/, "")
      .split(/\r?\n/)
      .slice(-LINES_MAX);
    this.#note({ lines: lines.map((line) => this.#scope.codec.sealText(this, truncate(line, LINE_BYTES_MAX))) });
  }

  readonly logDebug = (...values: unknown[]): void => {
    if (this.debug) this.log(...values);
  };

  readonly checkpoint = (value: unknown): void => {
    const plain = encodeValue("checkpoint", value);
    this.#checkpointGuard?.beforeCheckpoint();
    if (this.#checkpointGuard && this.#requiredCalls > this.#callsBeforeResume) {
      const message =
        "A checkpoint follows onSuccess or a received signal, so a retry that skips that call loses the follow-up " +
        "job or leaves the signal unread; make the call after the last checkpoint, or before resume";
      this.#warnInLog("CallMayBeSkipped", message);
    }
    this.#note({ checkpoint: sealValue(this.#scope.codec, this, "checkpoint", plain, CHECKPOINT_LIMIT) });
  };

  readonly resume = <T>(): T | undefined => {
    if (!this.#checkpointGuard) this.#callsBeforeResume = this.#requiredCalls;
    this.#checkpointGuard ??= new CheckpointGuard();
    try {
      return decodeJsonOrBytes(this.#scope.codec.openResult(this, this.#job.checkpoint)) as T | undefined;
    } catch (error) {
      if (!(error instanceof DecryptionError)) throw error;
      // Every later attempt would receive the same checkpoint, so failing would make the job dead.
      this.log(`Restarting without the checkpoint: ${error.message}`);
      return undefined;
    }
  };

  readonly step = <T>(name: string, run: (signal: AbortSignal) => T | Promise<T>, options?: StepOptions): Promise<T> =>
    this.#useSteps().run(name, run as StepFunction, options) as Promise<T>;

  // These are getters, so that a job that does not wait creates none of the functions.
  get sleepFor(): DurableCalls["sleepFor"] {
    return this.#useWaits().sleepFor as DurableCalls["sleepFor"];
  }

  get sleepUntil(): DurableCalls["sleepUntil"] {
    return this.#useWaits().sleepUntil as DurableCalls["sleepUntil"];
  }

  get timer(): DurableCalls["timer"] {
    return this.#useWaits().timer as DurableCalls["timer"];
  }

  get waitFor(): DurableCalls["waitFor"] {
    return this.#useWaits().waitFor as DurableCalls["waitFor"];
  }

  get expect(): DurableCalls["expect"] {
    return this.#useWaits().waitFor as DurableCalls["expect"];
  }

  get receive(): DurableCalls["receive"] {
    return this.#useWaits().receive as DurableCalls["receive"];
  }

  get call(): DurableCalls["call"] {
    return this.#useWaits().call as DurableCalls["call"];
  }

  get start(): DurableCalls["start"] {
    return this.#useWaits().call as DurableCalls["start"];
  }

  get gather(): DurableCalls["gather"] {
    return this.#useWaits().gather as DurableCalls["gather"];
  }

  get race(): DurableCalls["race"] {
    return this.#useWaits().race as DurableCalls["race"];
  }

  readonly onSuccess = (job: AnyJob, input: unknown, options: EnqueueOptions = {}): void => {
    if (this.#steps?.driver.interruption) return;
    if (this.#finished) throw new InvalidArgumentError("onSuccess", "was called after the handler returned");
    const caller = this.#steps?.functions.caller;
    (this.#children ??= new Children(this.#scope, this.metadata)).add({ job, input, options }, caller);
    this.#steps?.functions.noteFollowUp();
    this.#checkpointGuard?.noteFollowUp();
    if (caller) {
      const message =
        `Step "${caller.name}" called onSuccess, so a retry that skips the step loses the follow-up job; ` +
        "call onSuccess outside the step";
      this.#warnInLog("CallMayBeSkipped", message);
    }
  };

  readonly extendBatch = (requests: readonly JobRequest[]): Promise<void> => {
    const { driver, functions } = this.#useSteps();
    // The caller may be a step's function, which must return before the attempt can end.
    if (driver.interruption && !functions.isAnyRunning) return driver.late.reject("extendBatch");
    return driver.track(() => this.#extendBatch(requests));
  };

  /** A getter, so that a job that does not continue does not create the function. */
  get continueWith(): JobContext["continueWith"] {
    return (input) => {
      const steps = this.#useSteps();
      if (this.grouped || this.#isInStep)
        throw notKept(Permanent, "continueWith cannot be called in a group handler or in the function of a step");
      if (steps.driver.isOver || steps.driver.closed) steps.driver.late.note();
      else if (!this.#continuation && steps.beginContinuation()) {
        this.#continuation = new Continuation(input);
        this.#continuing = steps.finish().finally(() => steps.driver.discardWaits());
        this.#layers.replace(this.#continuing);
      }
      return new Promise(() => {});
    };
  }

  stop(reason: StopReason): void {
    // A lost lease overrides the other reasons, because nothing that the handler does afterwards is recorded.
    if (!this.#stopped || reason === "leaseLost") this.#stopped = new JobStopped(reason);
    this.#controller?.abort(this.#stopped);
    this.#steps?.driver.schedule();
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
      let output: unknown;
      try {
        output = await this.#enter(0, registration, middleware);
      } catch (error) {
        await this.#steps?.close(false);
        if (!this.suspended) throw error;
      }
      if (this.#steps) await this.#steps.close(true);
      this.#finished = true;
      const suspension = this.#steps?.driver.interruption?.suspension;
      if (suspension) return { type: "suspended", ...suspension, recheck: this.#steps?.driver.late.recheck };
      const continuation = this.#continuation;
      const next =
        continuation &&
        (await this.#require("Encode", () => continuation.seal(this.#scope.codec, this.#job, registration.job)));
      const plain = encodeValue("result", next ? undefined : output);
      const schema = registration.job?.output;
      if (schema && !next)
        await this.#require("Encode", async () =>
          validate("result", schema, this.#scope.codec.deliver(decodeJson("result", plain))),
        );
      const added = this.#children;
      const children = added && (await this.#require("ChildRefused", () => added.finish()));
      const signals = (this.#job.timeline ? this.#useSteps() : this.#steps)?.journal.readSignals;
      const readSignals = signals && [...signals];
      if (next)
        return { type: "continued", ...next, children, readSignals, unreadEvents: this.#steps?.journal.unreadEvents };
      const result = plain.length > 0 ? sealValue(this.#scope.codec, this, "result", plain, RESULT_LIMIT) : undefined;
      return { type: "succeeded", result, children, readSignals };
    } catch (error) {
      this.#finished = true;
      this.thrown = error;
      return failureOutcome(error, this.#scope.codec, this, this.#steps?.failures.failedSteps(error));
    }
  }

  /** Runs the middleware at `index` and everything inside it. */
  #enter(index: number, registration: Registration<State>, middleware: readonly Middleware<State>[]): Promise<unknown> {
    return this.#layers.enter(async () => {
      if (this.#steps?.driver.interruption) return this.#steps.driver.late.reject("next");
      const layer = middleware[index];
      if (layer) return layer(this, () => this.#enter(index + 1, registration, middleware));
      try {
        const input = this.#input(registration.job);
        const output = await registration.handler((input instanceof Promise ? await input : input) as never, this);
        if (this.#steps) await (this.#continuing ?? this.#steps.finish());
        return output;
      } finally {
        if (!this.#continuing) {
          this.#steps?.driver.late.note();
          // A branch that the handler has left behind must not suspend the job while the middleware finishes.
          this.#steps?.driver.discardWaits();
        }
      }
    });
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
      const input = validate("input", job?.input, this.#scope.codec.deliver(fromPayload("input", payload)));
      return input instanceof Promise ? input.catch(reject) : input;
    } catch (error) {
      return reject(error);
    }
  }

  #note(note: Note): void {
    if (this.#finished) return;
    if (this.#job.rare?.heartbeatTimeout) this.#notedAt = now();
    this.#host.note(this.fence, note);
  }

  #warnInLog(warningClass: string, message: string): void {
    if (this.#warnings?.has(warningClass)) return;
    (this.#warnings ??= new Set()).add(warningClass);
    this.#log([`${warningClass}: ${message}`]);
    this.#host.warn(`Job ${this.id} (${this.kind}): ${warningClass}: ${message}`);
  }

  #timeAtShare(share: number): number {
    const { leasedAt, timeout, rare } = this.#job;
    const heartbeatEnd = Math.max(leasedAt, this.#notedAt) + share * (rare?.heartbeatTimeout ?? Infinity);
    return Math.min(leasedAt + share * timeout, heartbeatEnd);
  }

  #useSteps(): Steps {
    return (this.#steps ??= new Steps({
      job: this.#job,
      scope: this.#scope,
      host: this.#host,
      layers: this.#layers,
      stop: () => this.#stopped,
      stopSignal: () => this.#signal,
      hasReadSignal: () => this.#hasReadSignal,
      timeLeft: this.timeLeft,
      timeAtShare: (share) => this.#timeAtShare(share),
      heartbeat: this.heartbeat,
      warn: (message) => this.#host.warn(message),
      warnInLog: (warningClass, message) => this.#warnInLog(warningClass, message),
      isGrouped: () => this.grouped,
      checkpointGuard: () => this.#checkpointGuard,
      dropFollowUps: (matches) => this.#children?.drop(matches),
    }));
  }

  #useWaits(): Waits {
    return (this.#waits ??= new Waits(this.#useSteps()));
  }

  async #extendBatch(requests: readonly JobRequest[]): Promise<void> {
    const jobs = await buildAll(this.#scope, requests, CALL_JOBS_MAX);
    if (jobs.length === 0) return;
    const request = { jobId: this.id, fence: String(this.fence), jobs };
    const send = (): Promise<unknown> =>
      callWithCapacity(this.#useSteps().owner, BatchService.method.extendBatch, request);
    try {
      await traceSend(jobs, send, { request, inherited: this.metadata });
    } catch (error) {
      if (error instanceof JobStopped && !this.#isInStep) this.#useSteps().latch.observe();
      if (error instanceof RequestError) snoozeIfUncaught(error, capacityDelay(error));
      throw error;
    }
  }
}
