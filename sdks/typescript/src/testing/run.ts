// Runs one attempt with the worker's own code, against an in-memory backend, and resumes it after each suspension.

import { fromJson } from "@bufbuild/protobuf";
import type { JobState, Progress } from "../client/info.js";
import { Scope } from "../client/scope.js";
import * as check from "../core/check.js";
import { Codec, toPayload } from "../core/codec.js";
import { newId } from "../core/id.js";
import { decodeJson, encodeJson } from "../core/json.js";
import { fromBase64, NO_BYTES, toBase64 } from "../core/text.js";
import { now } from "../core/time.js";
import type { JobJson, StepRecordJson } from "../gen/muster/v1/jobs_pb.js";
import { type LeasedJob, LeasedJobSchema } from "../gen/muster/v1/workers_pb.js";
import type { Host } from "../worker/attempt.js";
import { fromStart, toStart } from "../worker/start.js";
import type { Worker } from "../worker/worker.js";
import { type MemoryBackend, PLAIN, type RecordedJob, type StoredJob } from "./memory.js";
import { type StartedChild, Timeline, type WaitOutcomes } from "./timeline.js";

/** Values for the handler's context. */
export interface AttemptOptions extends WaitOutcomes {
  /** Default: 1. */
  attempt?: number;
  /** Results of steps that earlier attempts completed, by name. */
  steps?: Record<string, unknown>;
  /** The value that `resume` returns. */
  checkpoint?: unknown;
  /** The job's dependencies in a workflow, by name. The default state is `succeeded`. */
  parents?: Record<string, { result?: unknown; state?: JobState }>;
  event?: { name: string; payload?: unknown };
  /** Cancels the job when it aborts. */
  signal?: AbortSignal;
}

/** The outcome and effects of one attempt. */
export interface JobRun<Output = unknown> {
  id: string;
  kind: string;
  /** `failed` would be retried, and `permanent` would not. */
  outcome: "succeeded" | "failed" | "permanent" | "snoozed" | "throttled" | "cancelled";
  /** The handler's result after a round trip through JSON. */
  result: Output | undefined;
  /** The value that the handler threw. */
  error: unknown;
  progress: Progress[];
  logs: string[];
  /** Results of all completed steps, by name. Pass them to another run to test a retry. */
  steps: Record<string, unknown>;
  /** The last checkpoint. */
  checkpoint: unknown;
  /** Jobs from `onSuccess`. Empty unless the attempt succeeded. */
  children: RecordedJob[];
  /** Jobs from `start` and `call`. */
  started: StartedChild[];
  /** The number of times that the handler was suspended and replayed. */
  suspensions: number;
}

function toLease(job: JobJson, options: AttemptOptions, run: JobRun, timeline: StepRecordJson[]): LeasedJob {
  const base64 = (field: string, value: unknown): string => toBase64(encodeJson(field, value));
  const { event } = options;
  const attempt = check.integer("attempt", options.attempt ?? 1, 1, 1000);
  const lease = {
    ...job,
    timeline,
    attempt: run.suspensions > 0 ? 1 : attempt,
    fence: String(attempt + run.suspensions),
    maxAttempts: job.maxAttempts ?? 20,
    limitKeys: job.limitKeys?.map(({ key }) => key),
    checkpoint: base64("checkpoint", run.checkpoint),
    steps: Object.entries(run.steps).map(([name, result]) => ({
      name,
      result: base64(`steps.${name}`, result),
    })),
    parents: Object.entries(options.parents ?? {}).map(([name, { result, state = "succeeded" }]) => ({
      name,
      jobId: newId(),
      state: `JOB_STATE_${state.toUpperCase()}`,
      result: base64(`parents.${name}`, result),
    })),
    event: event && {
      name: event.name,
      id: newId(),
      payload: PLAIN.sealPayload({ tenant: "", kind: "" }, "", toPayload("event", event.payload)),
    },
  };
  return fromJson(LeasedJobSchema, JSON.parse(JSON.stringify(lease)), { ignoreUnknownFields: true });
}

/** `runChild` runs a child job that the handler waits for. */
export async function runAttempt<State>(
  worker: Worker<State>,
  memory: MemoryBackend,
  stored: StoredJob,
  options: AttemptOptions = {},
  runChild?: (child: StoredJob) => Promise<unknown>,
): Promise<JobRun> {
  const { job, recorded } = stored;
  const timeline = new Timeline(memory, stored, options, runChild);
  const run: JobRun = {
    id: recorded.id,
    kind: recorded.kind,
    outcome: "succeeded",
    result: undefined,
    error: undefined,
    progress: [],
    logs: [],
    steps: { ...options.steps },
    checkpoint: options.checkpoint,
    children: [],
    started: timeline.started,
    suspensions: 0,
  };
  const host: Host = {
    poll() {},
    warn: (message) => process.emitWarning(message),
    note(_, { progress, checkpoint, lines = [] }) {
      if (progress) run.progress.push(progress);
      if (checkpoint) run.checkpoint = decodeJson("checkpoint", checkpoint);
      run.logs.push(...lines);
    },
  };
  memory.stepStores.set(recorded.id, {
    keep({ step: { name = "", result } = {}, error }) {
      if (error) timeline.recordError(name, error);
      else run.steps[name] = decodeJson("result", fromBase64(result));
    },
    open: (steps) => timeline.open(steps),
  });
  const codec = new Codec(undefined, worker.scope.codec.roundIntegers);
  const runner = worker.runner(new Scope(memory, codec, worker.scope.middleware, job.tenant));
  const timeout = check.milliseconds("timeout", recorded.options.timeout ?? "10m");
  const create = () =>
    runner.create(fromStart(toStart(toLease(job, options, run, timeline.records), now() + timeout, 0)), host);
  let attempt = create();
  let outcome;
  const cancel = (): void => attempt.stop("cancel");
  options.signal?.addEventListener("abort", cancel);
  stored.started = true;
  job.state = "JOB_STATE_RUNNING";
  try {
    for (; ; attempt = create()) {
      if (options.signal?.aborted) cancel();
      outcome = await runner.run(attempt);
      if (outcome.type !== "suspended" || attempt.stopped) break;
      run.suspensions++;
      await timeline.resume(outcome);
    }
  } finally {
    options.signal?.removeEventListener("abort", cancel);
    memory.stepStores.delete(recorded.id);
    timeline.finish();
  }

  job.attempts = attempt.attempt;
  run.error = attempt.thrown;
  if (outcome.type === "succeeded") {
    run.result = decodeJson("result", outcome.result ?? NO_BYTES);
    run.children = (outcome.children ?? []).map(
      (child) => memory.add(Object.assign(child, { tenant: job.tenant })).recorded,
    );
    job.result = toBase64(outcome.result ?? NO_BYTES);
    job.state = "JOB_STATE_SUCCEEDED";
  } else if (attempt.stopped || outcome.type === "unstarted" || outcome.type === "suspended") {
    run.outcome = "cancelled";
    job.state = "JOB_STATE_CANCELLED";
  } else {
    run.outcome = outcome.type === "failed" && outcome.permanent ? "permanent" : outcome.type;
    job.error = outcome.error;
    job.state = "JOB_STATE_DEAD";
  }
  return run;
}
