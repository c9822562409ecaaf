import type { StandardSchemaV1 } from "@standard-schema/spec";
import { brand } from "../core/brand.js";
import * as check from "../core/check.js";
import { signalOwner, toPayload } from "../core/codec.js";
import { MusterError, NEEDS_UPGRADE, needsRelease5, needsUpgrade, NotDoneError, RequestError } from "../core/errors.js";
import { newId } from "../core/id.js";
import { validate } from "../core/json.js";
import { SECOND } from "../core/time.js";
import { type EnqueuedJson, type JobJson, JobService } from "../gen/muster/v1/jobs_pb.js";
import { ReplayService } from "../gen/muster/v1/replay_pb.js";
import { isFinished } from "../net/cluster.js";
import { type JobInfo, jobInfo, type JobState, jobState, resultOf } from "./info.js";
import type { Scope } from "./scope.js";
import { type CancelOptions, graceOf, waitFor, type WaitOptions } from "./wait.js";
import { createWatchToken, type WatchToken, type WatchTokenOptions } from "./watch-token.js";

const LONG_POLL = 20 * SECOND;

export interface SignalOptions {
  /** Sending the same id to the job again has no effect. Default: a new id. */
  id?: string;
}

export interface SentSignal {
  id: string;
  /** The job that received the signal. It is a new job if this one has been redriven. */
  jobId: string;
  /** The signal's number among the job's signals of that name, from 1. */
  number: number;
  /** Whether the signal was sent before, possibly by a retry of this call. */
  existed: boolean;
}

export interface RedriveOptions {
  /** The name of a step. The new job runs this step and all later ones again, or with `keepSteps`, only this failed step. */
  fromStep?: string;
  /** Keep the completed steps, although the job's `onFailure` job may have undone them. */
  keepSteps?: boolean;
  /** A UUID for the new job. Default: one that is derived from this job's id, so that a job is redriven only once. */
  id?: string;
}

/** Returns a function that rethrows an error, with this explanation if the cluster is too old for the request. */
export function explainUpgrade(explanation: string): (error: unknown) => never {
  return (error) => {
    if (!(error instanceof RequestError && needsUpgrade(error))) throw error;
    const message = `${explanation} (${error.message.slice(error.reason.length + 2)})`;
    throw new NotDoneError({ ...error, message }, error.id);
  };
}

/** The fields that describe a signal in a request. */
export function signalFields(
  { codec, tenant = "default" }: Scope,
  name: string,
  payload: unknown,
  options: SignalOptions,
) {
  const signalId = check.text("id", check.options("options", options, ["id"]).id ?? newId(), 256, 1);
  return {
    name: check.text("name", name, 128, 1),
    signalId,
    payload: codec.sealPayload(signalOwner(tenant, name), signalId, toPayload("payload", payload)),
  };
}

/** The job whose result was requested is dead, cancelled or expired. */
export class JobFailedError extends MusterError {
  override name = "JobFailedError";

  constructor(readonly job: JobInfo) {
    super(`Job ${job.id} is ${job.state}${job.error ? `: ${job.error.class}: ${job.error.message}` : ""}`);
  }
}

brand({ JobFailedError });

/** Python stores `None` as an empty result, so an empty result is `null` for a schema that rejects `undefined`. */
export async function validateResult(schema: StandardSchemaV1 | undefined, result: unknown): Promise<unknown> {
  try {
    return await validate("result", schema, result);
  } catch (error) {
    if (result !== undefined) throw error;
    try {
      return await validate("result", schema, null);
    } catch {
      throw error;
    }
  }
}

/** A reference to a job. */
export class JobHandle<Result = unknown> {
  readonly #scope: Scope;
  readonly #output: StandardSchemaV1<unknown, Result> | undefined;

  /** @internal */
  constructor(scope: Scope, id: string, output?: StandardSchemaV1<unknown, Result>) {
    this.#scope = scope;
    this.#output = output;
    this.id = id;
  }

  readonly id: string;

  /** The job's current state. */
  async get(): Promise<JobInfo> {
    const { job = {} } = await this.#scope.call(JobService.method.getJob, { id: this.id });
    return jobInfo(this.#scope.codec, job);
  }

  /** Waits until the job has finished in any state. */
  async wait(options: WaitOptions = {}): Promise<JobInfo> {
    return jobInfo(this.#scope.codec, await this.#finished(options));
  }

  /** Waits for the handler's result. Throws a `JobFailedError` if the job does not succeed. */
  async result(options: WaitOptions = {}): Promise<Result> {
    const job = await this.#finished(options);
    if (job.state !== "JOB_STATE_SUCCEEDED") throw new JobFailedError(jobInfo(this.#scope.codec, job));
    if (job.dataWithheld)
      throw new MusterError(`Job ${this.id} succeeded, but the cluster withheld its result from this caller`);
    return (await validateResult(this.#output, resultOf(this.#scope.codec, job))) as Result;
  }

  /** Yields the job now and after each change, until it finishes. Rapid changes are merged. */
  async *watch(options: { signal?: AbortSignal } = {}): AsyncGenerator<JobInfo, void> {
    const { signal } = check.options("options", options, ["signal"]);
    const { backend, codec, tenant } = this.#scope;
    for await (const job of backend.watch(this.id, { tenant, signal })) yield jobInfo(codec, job);
  }

  /** Cancels the job and returns its state. `running` means that its handler is being signalled. */
  async cancel(options: CancelOptions = {}): Promise<JobState> {
    const { state } = await this.#scope.call(JobService.method.cancelJob, { id: this.id, grace: graceOf(options) });
    return jobState(state) ?? "cancelled";
  }

  /** Sends a signal that the handler reads with `receive`. It is stored even if the handler is not waiting yet. */
  async signal(name: string, payload?: unknown, options: SignalOptions = {}): Promise<SentSignal> {
    const request = { id: this.id, ...signalFields(this.#scope, name, payload, options) };
    const id = request.signalId;
    const sent = await this.#scope
      .call(JobService.method.signalJob, request, { id })
      .catch(explainUpgrade(NEEDS_UPGRADE));
    return { id, jobId: sent.jobId ?? this.id, number: sent.signalNumber ?? 0, existed: sent.existed ?? false };
  }

  /** Continues this dead, cancelled or expired job as a new job with its steps. It requires the right to operate. */
  async redrive(options: RedriveOptions = {}): Promise<EnqueuedJob<Result>> {
    check.options("options", options, ["fromStep", "keepSteps", "id"]);
    const request = {
      id: this.id,
      newId: check.optional(check.uuid, "id", options.id),
      // The JSON API rejects unknown fields, so an older node cannot ignore this one.
      fromStep: check.optional(check.text, "fromStep", options.fromStep, 128, 1),
      keepSteps: check.optional(check.boolean, "keepSteps", options.keepSteps) || undefined,
    };
    const explain = explainUpgrade(request.keepSteps ? needsRelease5("keepSteps") : NEEDS_UPGRADE);
    const { job = {}, warnings = [] } = await this.#scope.call(JobService.method.redriveJob, request).catch(explain);
    for (const { reason = "", message = "" } of warnings) process.emitWarning(message, { code: reason });
    return new EnqueuedJob(this.#scope, job, this.#output);
  }

  /** Runs this finished job again as a new job, and returns that job. It requires the right to operate. */
  async replay(): Promise<JobHandle<Result>> {
    const { jobs = [] } = await this.#scope.call(ReplayService.method.replayJobs, { ids: [this.id] });
    const { id, reason = "", message = "" } = jobs[0] ?? {};
    if (!id) throw new NotDoneError({ code: "failed_precondition", reason, message });
    return new JobHandle(this.#scope, id, this.#output);
  }

  /** Creates a token with which a browser can watch this job through `muster-jobs/browser`. */
  watchToken(options: WatchTokenOptions = {}): Promise<WatchToken> {
    return createWatchToken(this.#scope, { jobId: this.id }, options);
  }

  #finished(options: WaitOptions): Promise<JobJson> {
    return waitFor(`Job ${this.id}`, options, async (signal) => {
      const { job = {} } = await this.#scope.call(
        JobService.method.waitJob,
        { id: this.id },
        { hold: LONG_POLL, signal },
      );
      return isFinished(job) ? job : undefined;
    });
  }
}

/** A job that the cluster has accepted. */
export class EnqueuedJob<Result = unknown> extends JobHandle<Result> {
  /** Whether an earlier call created the job, under the same id, idempotency key or unique key. */
  readonly existed: boolean;
  /** The state at the time of the enqueue. */
  readonly state: JobState;

  /** @internal */
  constructor(scope: Scope, job: EnqueuedJson, output?: StandardSchemaV1<unknown, Result>) {
    super(scope, job.id ?? "", output);
    this.existed = job.existed ?? false;
    this.state = jobState(job.state) ?? "available";
  }
}
