// Converts the API's JSON to the types that users see.

import { type Codec, fromPayload } from "../core/codec.js";
import { decodeJsonOrBytes } from "../core/json.js";
import type { Owner } from "../core/keyring.js";
import { replayOf } from "../core/metadata.js";
import { fromBase64 } from "../core/text.js";
import type { JobJson } from "../gen/muster/v1/jobs_pb.js";
import type { Priority } from "./options.js";

export type JobState =
  "scheduled" | "blocked" | "available" | "running" | "retrying" | "succeeded" | "dead" | "cancelled" | "expired";

/** How a job was created. */
export type JobOrigin =
  "api" | "redrive" | "cancel" | "schedule" | "parent" | "callback" | "event" | "replay" | "alert";

export interface JobFailure {
  class: string;
  message: string;
  /** The stack trace. Only a job's own recent attempts have one; it is empty elsewhere. */
  details: string;
}

export interface Progress {
  done: number;
  /** 0 if the total is unknown. */
  total: number;
  unit: string;
  message: string;
}

export interface AttemptInfo {
  number: number;
  fence: bigint;
  worker: string;
  /** The build id of the worker, if it reported one. */
  build: string | undefined;
  startedAt: Date | undefined;
  endedAt: Date | undefined;
  /** Undefined while the attempt runs. */
  end:
    | "succeeded"
    | "failed"
    | "timedOut"
    | "crashed"
    | "handedBack"
    | "snoozed"
    | "throttled"
    | "cancelled"
    | "graceOver"
    | "workerLeft"
    | undefined;
  error: JobFailure | undefined;
  log: { at: Date | undefined; text: string }[];
}

/** A snapshot of a job. */
export interface JobInfo {
  id: string;
  tenant: string;
  queue: string;
  kind: string;
  version: number;
  state: JobState;
  priority: Priority;
  /** The payload. Undefined if it is withheld, or cannot be decrypted or decoded. */
  input: unknown;
  /** The handler's result, not validated. Undefined in the same cases as `input`. */
  result: unknown;
  /** The last failure. Undefined once the job has succeeded. */
  error: JobFailure | undefined;
  progress: Progress | undefined;
  attempts: number;
  maxAttempts: number;
  crashes: number;
  history: AttemptInfo[];
  /** Names of the completed steps. Empty once the job has succeeded. */
  steps: string[];
  metadata: Record<string, string>;
  tags: string[];
  cancelRequested: boolean;
  enqueuedAt: Date | undefined;
  availableAt: Date | undefined;
  startedAt: Date | undefined;
  endedAt: Date | undefined;
  origin: JobOrigin;
  /** The name of the API key or user that enqueued the job. Undefined if the caller did not authenticate. */
  enqueuedBy: string | undefined;
  /** The id of the original job, if this job is a replay. */
  replayOf: string | undefined;
  parent: string | undefined;
  batch: string | undefined;
  workflow: string | undefined;
  schedule: string | undefined;
}

/** Converts an enum value such as `ATTEMPT_END_TIMED_OUT` to `timedOut`. */
export function enumName<T extends string>(prefix: string, value: string | undefined): T | undefined {
  if (typeof value !== "string") return undefined;
  return value
    .slice(prefix.length)
    .toLowerCase()
    .replace(/_(.)/g, (_, letter: string) => letter.toUpperCase()) as T;
}

export function jobState(value: string | undefined): JobState | undefined {
  return enumName("JOB_STATE_", value);
}

export function date(value: string | undefined): Date | undefined {
  return value === undefined ? undefined : new Date(value);
}

export function failure(codec: Codec, owner: Owner, error: Partial<JobFailure> | undefined): JobFailure | undefined {
  if (!error) return undefined;
  const { message = "", details = "" } = error;
  return { class: error.class ?? "", message: codec.openText(owner, message), details: codec.openText(owner, details) };
}

function ownerOf(job: JobJson): Owner {
  return { tenant: job.tenant ?? "", kind: job.kind ?? "" };
}

export function resultOf(codec: Codec, job: JobJson): unknown {
  return job.resultJson === undefined
    ? decodeJsonOrBytes(codec.openResult(ownerOf(job), fromBase64(job.result)))
    : job.resultJson;
}

export function inputOf(codec: Codec, job: JobJson): unknown {
  const { json, data, contentType = "", encoding } = job.payload ?? {};
  if (json !== undefined) return json;
  const payload = { data: fromBase64(data), contentType, compressed: encoding === "ENCODING_ZSTD" };
  return fromPayload("input", codec.openPayload(ownerOf(job), payload, job.metadata?.["muster-event"]));
}

function ifReadable(read: () => unknown): unknown {
  try {
    return read();
  } catch {
    return undefined;
  }
}

export function jobInfo(codec: Codec, job: JobJson): JobInfo {
  const owner = ownerOf(job);
  const { progress } = job;
  return {
    ...owner,
    id: job.id ?? "",
    queue: job.queue ?? "default",
    version: job.schemaVersion ?? 1,
    state: jobState(job.state) ?? "available",
    priority: enumName<Priority>("PRIORITY_", job.priority) ?? "normal",
    input: ifReadable(() => inputOf(codec, job)),
    result: ifReadable(() => resultOf(codec, job)),
    error: failure(codec, owner, job.error),
    progress: progress && {
      done: Number(progress.done ?? 0),
      total: Number(progress.total ?? 0),
      unit: progress.unit ?? "",
      message: codec.openText(owner, progress.message ?? ""),
    },
    attempts: job.attempts ?? 0,
    maxAttempts: job.maxAttempts ?? 0,
    crashes: job.crashes ?? 0,
    history: (job.attemptHistory ?? []).map((attempt) => ({
      number: attempt.number ?? 0,
      fence: BigInt(attempt.fence ?? 0),
      worker: attempt.worker ?? "",
      build: attempt.build,
      startedAt: date(attempt.startedAt),
      endedAt: date(attempt.endedAt),
      end: enumName<NonNullable<AttemptInfo["end"]>>("ATTEMPT_END_", attempt.end),
      error: failure(codec, owner, attempt.error),
      log: (attempt.log?.lines ?? []).map((line) => ({
        at: date(line.at),
        text: codec.openText(owner, line.text ?? ""),
      })),
    })),
    steps: (job.steps ?? []).map((step) => step.name ?? ""),
    metadata: job.metadata ?? {},
    tags: job.tags ?? [],
    cancelRequested: job.cancelAsked ?? false,
    enqueuedAt: date(job.enqueuedAt),
    availableAt: date(job.availableAt),
    startedAt: date(job.startedAt),
    endedAt: date(job.endedAt),
    origin: enumName<JobOrigin>("JOB_ORIGIN_", job.origin) ?? "api",
    enqueuedBy: job.enqueuedBy,
    replayOf: replayOf(job.metadata ?? {}),
    parent: job.parent,
    batch: job.batch,
    workflow: job.workflow,
    schedule: job.schedule,
  };
}
