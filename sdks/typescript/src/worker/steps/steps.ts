// The steps of one attempt: its function steps, and the state that they share with its waits.

import { clearTimeout, setTimeout } from "node:timers";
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
import { Opener } from "./opener.js";
import type { StepOwner } from "./owner.js";

/** A node of release 0.3 rejects a result of this size, so it cannot store a recorded error as a success. */
const REJECTED_RESULT_BYTES = (64 << 10) + 1;
const STEPS_BYTES_MAX = 2 << 20;
/** A failure is reported when a tenth of the remaining time is left, but at most this long before the timeout. */
const REPORT_TIME_MAX = SECOND;
/** Node.js runs a timer with a longer delay immediately. */
const TIMER_DELAY_MAX = 2 ** 31 - 1;

/** Whether a node rejected a recorded error because it does not support them, and not because of the job's limits. */
function cannotRecordErrors(error: unknown): boolean {
  if (!(error instanceof RequestError) || error.code !== "invalid_argument") return needsUpgrade(error);
  return error.field !== "steps" && !error.message.includes(String(STEPS_BYTES_MAX));
}

export class Steps {
  readonly journal: Journal;
  readonly branches: Branches;
  readonly opener: Opener;
  readonly functions = new Functions();
  readonly failures = new Failures();
  /** The first step that called `onSuccess` and that a replay would skip. */
  #followUpStep: string | undefined;
  /** The steps whose function is running or whose outcome is being stored. */
  readonly #inFlight = new Set<Promise<unknown>>();
  /** Set when the handler and its middleware have thrown. */
  #failing = false;
  /** True while a step's function runs up to its first `await`. */
  insideFunction = false;

  constructor(readonly owner: StepOwner) {
    this.journal = new Journal(owner.job);
    this.branches = new Branches({ ...owner, beforeSuspending: () => this.#beforeSuspending() });
    this.opener = new Opener(owner, this.journal, this.branches);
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

  async run(name: string, run: () => unknown, options: StepOptions = {}): Promise<unknown> {
    if (this.branches.interruption) return this.branches.block();
    if (this.#isAbandoned) return new Promise(() => {});
    const recordErrors = checked(() => {
      check.callable("run", run);
      return check.boolean("recordErrors", check.options("options", options, ["recordErrors"]).recordErrors ?? false);
    });
    this.journal.claim(name, "STEP_TYPE_FUNCTION");
    let failed = this.journal.record({ name });
    const stored = this.journal.result(name);
    if (stored || failed) this.failures.noteReplayedStep(stored?.position ?? failed?.position);
    else this.failures.noteNewStep();
    try {
      if (stored) return this.#read(name, stored.result);
      if (!failed) {
        this.journal.replaying = false;
        // The function may cause the event that an earlier wait expects.
        if (this.opener.busy) await this.opener.busy;
        this.opener.reportUnobserved();
        if (this.branches.interruption) return this.branches.block();
        if (this.#isAbandoned) return new Promise(() => {});
        const running = this.branches.track(() => this.#execute(name, run, recordErrors));
        this.#inFlight.add(running);
        const outcome = await running.finally(() => this.#inFlight.delete(running));
        if (!outcome.failed) return outcome.result;
        failed = outcome.failed;
      }
    } catch (error) {
      // The handler may catch the error and try the step again.
      this.journal.release(name);
      this.branches.noteFailure(this.owner.timeLeft(), 0);
      throw error;
    }
    const fail = async (): Promise<never> => this.throwFailure(failed, []);
    // A running function continues even if the handler has thrown, which discards the turns.
    return this.functions.caller ? fail() : this.branches.takeTurn(failed.position ?? Infinity, fail);
  }

  /** Ends the waits inside step functions, which can neither complete nor suspend the job. */
  leaseLost(error: JobStopped): void {
    if (this.functions.isAnyRunning) this.branches.discardWaiters(error);
  }

  /** Opens the remaining waits after the handler has returned or thrown. Throws if the attempt was interrupted. */
  async close(succeeded: boolean): Promise<void> {
    this.branches.closed = true;
    this.branches.discardWaiters();
    if (!succeeded) {
      this.#failing = true;
      await this.#finishRunningSteps();
    }
    await this.opener.busy;
    if (succeeded) this.opener.reportUnobserved();
    const error = this.branches.interruption?.error;
    if (error) throw error;
  }

  /** Whether the caller is a branch of a handler that has failed. A running function still needs its nested steps. */
  get #isAbandoned(): boolean {
    return this.#failing && !this.functions.caller;
  }

  /** Waits until the running steps are stored, so that a retry does not repeat them. A stop or timeout ends the wait. */
  async #finishRunningSteps(): Promise<void> {
    if (this.#inFlight.size === 0 || this.owner.isStopped()) return;
    const timeLeft = this.owner.timeLeft();
    const delay = Math.min(timeLeft - Math.min(timeLeft / 10, REPORT_TIME_MAX), TIMER_DELAY_MAX);
    let timer: NodeJS.Timeout | undefined;
    await new Promise((resolve) => {
      timer = setTimeout(resolve, delay);
      this.owner.stopSignal().addEventListener("abort", resolve);
      void Promise.allSettled(this.#inFlight).then(resolve);
    });
    clearTimeout(timer);
  }

  #beforeSuspending(): void {
    this.opener.reportUnobserved();
    const error = this.#stepFollowUpError() ?? this.owner.checkpointGuard()?.suspensionError();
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
    const lost = this.owner.lostLease();
    if (lost) throw lost;
    let value: unknown;
    const execution: Execution = { name, outer: this.functions.caller };
    try {
      value = await this.functions.run(execution, () => this.#call(run));
    } catch (thrown) {
      // After a stop request, any error may be the effect of the abort signal.
      if (!recordErrors || isControlFlow(thrown) || this.owner.isStopped()) throw thrown;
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
    try {
      await callWithCapacity(this.owner, WorkerService.method.keepStep, request);
      this.#followUpStep ??= followUpStep;
    } catch (cause) {
      if (cause instanceof JobStopped) throw cause;
      throw rejected(`Step "${name}" could not be stored`, cause, error !== undefined && cannotRecordErrors(cause));
    }
  }
}
