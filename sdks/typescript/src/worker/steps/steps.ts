// The steps of one attempt: its function steps, and the state that they share with its waits.

import { clearTimeout, setTimeout } from "node:timers";
import { setImmediate } from "node:timers/promises";
import { failure, jobState } from "../../client/info.js";
import * as check from "../../core/check.js";
import { needsUpgrade, RequestError } from "../../core/errors.js";
import { decodeJson } from "../../core/json.js";
import { toBase64 } from "../../core/text.js";
import { SECOND } from "../../core/time.js";
import type { StepRecordJson } from "../../gen/muster/v1/jobs_pb.js";
import { type KeepStepRequestJson, WorkerService } from "../../gen/muster/v1/workers_pb.js";
import { callWithCapacity } from "../capacity.js";
import { describe, isControlFlow, JobStopped, Permanent, sealFailure, workerError } from "../outcome.js";
import { encodeValue, sealValue, STEP_LIMIT } from "../values.js";
import type { StepOptions } from "./api.js";
import { Branches } from "./branches.js";
import { checked, ChildFailed, rejected, StepFailed, unreadable } from "./errors.js";
import { Failures } from "./failures.js";
import { type Execution, Functions } from "./functions.js";
import { Journal } from "./journal.js";
import { StopLatch } from "./latch.js";
import { Opener } from "./opener.js";
import type { StepOwner } from "./owner.js";
import { ignoreUnhandledStops, StepPromise } from "./unawaited.js";

/** A node of release 0.3 rejects a result of this size, so it cannot store a recorded error as a success. */
const REJECTED_RESULT_BYTES = (64 << 10) + 1;
const STEPS_BYTES_MAX = 2 << 20;
/** An outcome is reported when a tenth of the remaining time is left, but at most this long before the timeout. */
const REPORT_TIME_MAX = SECOND;
/** Node.js runs a timer with a longer delay immediately. */
const TIMER_DELAY_MAX = 2 ** 31 - 1;

/** Whether a node rejected a recorded error because it does not support them, and not because of the job's limits. */
function cannotRecordErrors(error: unknown): boolean {
  if (!(error instanceof RequestError) || error.code !== "invalid_argument") return needsUpgrade(error);
  return error.field !== "steps" && !error.message.includes(String(STEPS_BYTES_MAX));
}

/** A call of `step`. If it has failed, it has either an error or the record of a stored error. */
interface Call {
  promise?: StepPromise<unknown>;
  error?: unknown;
  record?: StepRecordJson;
}

export class Steps {
  readonly latch = new StopLatch(
    () => this.owner.stop(),
    () => this.owner.hasReadSignal(),
  );
  readonly journal: Journal;
  readonly branches: Branches;
  readonly opener: Opener;
  readonly functions = new Functions();
  readonly failures = new Failures();
  /** The first step that called `onSuccess` and that a replay would skip. */
  #followUpStep: string | undefined;
  /** The number of function steps that have not ended, and of those whose outcome is being stored. */
  #running = 0;
  #storing = 0;
  /** Checks the condition of `#waitWhile` again. */
  #wake: (() => void) | undefined;
  #hasTimedOut = false;
  readonly #failedCalls = new Set<Call>();
  /** Set when the attempt's outcome no longer depends on further steps. */
  #ended: "failed" | "succeeded" | undefined;
  /** True while a step's function runs up to its first `await`. */
  insideFunction = false;

  constructor(readonly owner: StepOwner) {
    this.journal = new Journal(owner.job);
    this.branches = new Branches({ ...owner, beforeSuspending: () => this.#beforeSuspending() });
    this.opener = new Opener(owner, this.journal, this.branches, this.latch);
  }

  /** Throws the failure of the first of these records. */
  throwFailure(first: StepRecordJson, others: readonly StepRecordJson[]): never {
    const { name = "", childId = "", childKind } = first;
    const { job, scope } = this.owner;
    const stored = failure(scope.codec, { tenant: job.tenant, kind: childKind ?? job.kind }, first.error);
    const cause = { class: stored?.class ?? "", message: stored?.message ?? "" };
    const state = jobState(first.childState) ?? "succeeded";
    const error = state === "succeeded" ? new StepFailed(name, cause) : new ChildFailed(name, cause, childId, state);
    this.failures.add(error, [first, ...others]);
    // An earlier run that opened a wait after this failure has already given it time to reach the handler.
    const { position = Infinity } = first;
    if (!job.timeline?.some(({ openedPosition = 0 }) => position < openedPosition))
      this.branches.noteFailure(this.owner.timeLeft(), 1);
    throw error;
  }

  run(name: string, run: () => unknown, options: StepOptions = {}): Promise<unknown> {
    const call: Call = {};
    return (call.promise = new StepPromise((resolve, reject) => {
      this.#run(call, name, run, options).then(resolve, (error: unknown) => {
        if (!(error instanceof JobStopped)) this.#failedCalls.add(Object.assign(call, { error }));
        reject(error);
      });
    }));
  }

  async #run(call: Call, name: string, run: () => unknown, options: StepOptions): Promise<unknown> {
    if (this.branches.interruption) return this.branches.block();
    if (this.#isAbandoned) return this.#ignore(name);
    const recordErrors = checked(() => {
      check.callable("run", run);
      return check.boolean("recordErrors", check.options("options", options, ["recordErrors"]).recordErrors ?? false);
    });
    this.journal.claim(name, "STEP_TYPE_FUNCTION");
    let failed = this.journal.record({ name });
    const stored = this.journal.result(name);
    if (stored || failed) this.failures.noteReplayedStep(stored?.position ?? failed?.position);
    else this.failures.noteNewStep();
    this.#running++;
    try {
      if (stored) return this.#read(name, stored.result);
      if (!failed) {
        this.journal.replaying = false;
        // The function may cause the event that an earlier wait expects.
        if (this.opener.busy) await this.opener.busy;
        this.opener.reportUnobserved();
        if (this.branches.interruption) return this.branches.block();
        if (this.#isAbandoned) return this.#ignore(name);
        const outcome = await this.branches.track(() => this.#execute(name, run, recordErrors));
        this.latch.complete({ name });
        if (!outcome.failed) return outcome.result;
        failed = outcome.failed;
      }
    } catch (error) {
      // The handler may catch the error and try the step again.
      this.journal.release(name);
      this.latch.interrupt({ name });
      if (call.promise?.observed) this.latch.observe();
      if (this.owner.stop()) ignoreUnhandledStops();
      this.branches.noteFailure(this.owner.timeLeft(), 0);
      throw error;
    } finally {
      this.#running--;
      this.#wake?.();
    }
    this.#failedCalls.add(Object.assign(call, { record: failed }));
    const fail = async (): Promise<never> => this.throwFailure(failed, []);
    // A running function continues even if the handler has thrown, which discards the turns.
    return this.functions.caller ? fail() : this.branches.takeTurn(failed.position ?? Infinity, fail);
  }

  stopped(error: JobStopped): void {
    this.#wake?.();
    // The waits inside step functions can neither complete nor suspend the job.
    if (error.reason === "leaseLost" && this.functions.isAnyRunning) this.branches.discardWaiters(error);
  }

  /** After the handler has returned, waits for its unawaited steps. Throws if the attempt must not succeed. */
  async finish(): Promise<void> {
    for (const id of this.branches.awaited) this.latch.interrupt(id);
    this.branches.discardWaiters();
    if (this.#running > 0 && !this.#hasTimedOut) await this.branches.track(() => this.#finishUnawaitedSteps());
    if (this.latch.outcome) throw this.latch.outcome;
    if (this.branches.interruption) return;
    const [call] = this.#unobservedFailures();
    this.#failedCalls.clear();
    if (call?.record) this.throwFailure(call.record, []);
    if (call) throw call.error;
  }

  /** Opens the remaining waits after the middleware has returned or thrown. Throws if the attempt was interrupted. */
  async close(succeeded: boolean): Promise<void> {
    this.branches.closed = true;
    this.branches.discardWaiters();
    if (!succeeded) {
      this.#ended = "failed";
      // A retry does not repeat the steps that are stored meanwhile.
      await this.#waitWhile(() => (this.owner.stop() ? this.#storing : this.#running) > 0);
    }
    await this.opener.busy;
    if (succeeded) {
      this.opener.reportUnobserved();
      await this.finish().finally(() => (this.#ended ??= "succeeded"));
    }
    const error = this.branches.interruption?.error;
    if (error) throw error;
  }

  /** Whether the caller is a branch that has outlived its attempt. A running function still needs its nested steps. */
  get #isAbandoned(): boolean {
    return this.#ended !== undefined && !this.functions.caller;
  }

  #ignore(name: string): Promise<never> {
    if (this.#ended === "succeeded")
      this.owner.warn(
        `Job ${this.owner.job.id} called step "${name}" after its handler had returned, so it did not run`,
      );
    return new Promise(() => {});
  }

  #unobservedFailures(): Call[] {
    return [...this.#failedCalls].filter(({ promise }) => !promise?.observed);
  }

  async #finishUnawaitedSteps(): Promise<void> {
    while (await this.#waitWhile(() => this.#running > 0)) {
      // A branch may continue with another step.
      await setImmediate();
      if (this.#running === 0) return;
    }
    const stop = this.owner.stop();
    if (stop) throw stop;
    this.#hasTimedOut = true;
    this.owner.warn(`Job ${this.owner.job.id} abandons an unawaited step, because the attempt is about to time out`);
  }

  /** Returns false if the lease is lost or the attempt is about to time out while the steps are still busy. */
  async #waitWhile(isBusy: () => boolean): Promise<boolean> {
    if (!isBusy()) return true;
    const timeLeft = this.owner.timeLeft();
    const delay = Math.min(timeLeft - Math.min(timeLeft / 10, REPORT_TIME_MAX), TIMER_DELAY_MAX);
    let timer: NodeJS.Timeout | undefined;
    return new Promise<boolean>((resolve) => {
      timer = setTimeout(resolve, delay, false);
      this.#wake = () => {
        if (!isBusy() || this.owner.stop()?.reason === "leaseLost") resolve(!isBusy());
      };
      this.#wake();
    }).finally(() => clearTimeout(timer));
  }

  #beforeSuspending(): void {
    this.opener.reportUnobserved();
    // The job may be waiting for the effect of this step. A stored error can still be awaited in a later run.
    const lost = this.#unobservedFailures().find(({ record }) => !record);
    if (lost) this.branches.interrupt(lost.error instanceof Error ? lost.error : new Error(String(lost.error)));
    const error = this.latch.outcome ?? this.#stepFollowUpError() ?? this.owner.checkpointGuard()?.suspensionError();
    if (error) this.branches.interrupt(error);
  }

  #stepFollowUpError(): Error | undefined {
    if (this.#followUpStep === undefined) return undefined;
    const message =
      `Step "${this.#followUpStep}" called onSuccess, and suspending the job would lose that follow-up job because ` +
      "the step does not run again; call onSuccess outside the step, or use start";
    return workerError(Permanent, "ChildRefused", message);
  }

  #read(name: string, stored: Uint8Array): unknown {
    try {
      return decodeJson("result", this.owner.scope.codec.openResult(this.owner.job, stored));
    } catch (error) {
      throw unreadable(name, error);
    }
  }

  async #execute(
    name: string,
    run: () => unknown,
    recordErrors: boolean,
  ): Promise<{ result?: unknown; failed?: StepRecordJson }> {
    const { job, scope } = this.owner;
    this.owner.poll();
    const stop = this.latch.rejection;
    // The delay keeps a loop that retries the step from blocking the event loop.
    if (stop) throw await setImmediate(stop);
    let value: unknown;
    const execution: Execution = { name, outer: this.functions.caller };
    try {
      value = await this.functions.run(execution, () => this.#call(run));
    } catch (thrown) {
      // After a stop request, any error may be the effect of the abort signal.
      if (!recordErrors || isControlFlow(thrown) || this.owner.stop()) throw thrown;
      const error = sealFailure({ ...describe(thrown), details: "" }, scope.codec, job);
      await this.#keep(execution, new Uint8Array(REJECTED_RESULT_BYTES), error);
      return { failed: { name, error } };
    }
    const plain = encodeValue(`step "${name}"`, value);
    await this.#keep(execution, sealValue(scope.codec, job, `result of step "${name}"`, plain, STEP_LIMIT));
    return { result: decodeJson("result", plain) };
  }

  #call(run: () => unknown): unknown {
    const before = this.insideFunction;
    this.insideFunction = true;
    try {
      return run();
    } finally {
      this.insideFunction = before;
    }
  }

  async #keep(
    { name, followUpStep }: Execution,
    result: Uint8Array,
    error?: KeepStepRequestJson["error"],
  ): Promise<void> {
    const { job } = this.owner;
    const request = { jobId: job.id, fence: String(job.fence), step: { name, result: toBase64(result) }, error };
    this.#storing++;
    try {
      await callWithCapacity(this.owner, WorkerService.method.keepStep, request);
      this.#followUpStep ??= followUpStep;
    } catch (cause) {
      if (cause instanceof JobStopped) throw cause;
      throw rejected(`Step "${name}" could not be stored`, cause, error !== undefined && cannotRecordErrors(cause));
    } finally {
      this.#storing--;
    }
  }
}
