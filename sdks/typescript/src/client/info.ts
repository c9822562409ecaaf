// Converts the API's JSON to the types that users see.

import { type Codec, eventOwner, fromPayload, signalOwner } from "../core/codec.js";
import { decodeJsonOrBytes } from "../core/json.js";
import type { Owner } from "../core/keyring.js";
import { replayOf } from "../core/metadata.js";
import { fromBase64 } from "../core/text.js";
import type { JobJson, PayloadJson, StepRecordJson } from "../gen/muster/v1/jobs_pb.js";
import { parseDuration } from "../net/http.js";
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
  /** Whether the handler suspended the job to wait for steps. `end` is then `snoozed`. */
  suspended: boolean;
  error: JobFailure | undefined;
  log: { at: Date | undefined; text: string }[];
}

/** A step or signal of a job. */
export interface StepInfo {
  name: string;
  type: "function" | "timer" | "event" | "child" | "signal";
  state: "pending" | "succeeded" | "failed" | "timedOut";
  /** For a signal, its number among the job's signals of that name, from 1. */
  signalNumber: number | undefined;
  /** Whether the job's most recent suspension waits or waited for this step. */
  awaited: boolean;
  openedAt: Date | undefined;
  completedAt: Date | undefined;
  /** When the timer completes or the wait times out. */
  until: Date | undefined;
  /** The result of the function or child, or the payload of the event or signal. A succeeded job may not retain it. */
  value: unknown;
  /** How long the function ran, in milliseconds. */
  duration: number | undefined;
  /** Whether the step is a failed try of a function that ran again. */
  retried: boolean;
  /** Whether the handler had not received this signal when the job finished. */
  unread: boolean;
  error: JobFailure | undefined;
  event: { name: string; key: string } | undefined;
  /** `state` is undefined until the child has finished. */
  child: { id: string; kind: string; state: JobState | undefined; detached: boolean } | undefined;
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
  /** Whether the job becomes dead when an attempt times out. */
  failOnTimeout: boolean;
  crashes: number;
  history: AttemptInfo[];
  /** Names of the function steps that succeeded. Empty once the job has succeeded, unless its kind retains steps. */
  steps: string[];
  /** All steps and signals, in the order in which they were recorded. */
  timeline: StepInfo[];
  /** Whether the job is blocked because its handler is waiting for steps. */
  suspended: boolean;
  /** The number of times that the handler has suspended the job. */
  suspensions: number;
  /** The number of times that the handler has called `continueWith`. */
  generation: number;
  /** The number of signals that the job had not read when it finished. */
  unreadSignals: number;
  /** The id of the job that received the unread signals. */
  successor: string | undefined;
  /** The id of the job that is enqueued if this one does not succeed. */
  onFailure: string | undefined;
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
  /** The step of `parent` that started this job. */
  parentStep: string | undefined;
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

function openResult(
  codec: Codec,
  owner: Owner,
  { result, resultJson }: Pick<JobJson, "result" | "resultJson">,
): unknown {
  return codec.deliver(
    resultJson === undefined ? decodeJsonOrBytes(codec.openResult(owner, fromBase64(result))) : resultJson,
  );
}

function openPayload(codec: Codec, owner: Owner, field: string, stored: PayloadJson = {}, event?: string): unknown {
  const { json, data, contentType = "", encoding } = stored;
  if (json !== undefined) return codec.deliver(json);
  const payload = { data: fromBase64(data), contentType, compressed: encoding === "ENCODING_ZSTD" };
  return codec.deliver(fromPayload(field, codec.openPayload(owner, payload, event)));
}

export function resultOf(codec: Codec, job: JobJson): unknown {
  return openResult(codec, ownerOf(job), job);
}

export function inputOf(codec: Codec, job: JobJson): unknown {
  return openPayload(codec, ownerOf(job), "input", job.payload, job.metadata?.["muster-event"]);
}

/** The result of a step's child job, or the payload of its event or signal. */
export function stepValue(codec: Codec, tenant: string, record: StepRecordJson): unknown {
  const { type, name = "", event = "", childKind = "" } = record;
  if (type === "STEP_TYPE_CHILD") return openResult(codec, { tenant, kind: childKind }, record);
  const owner = type === "STEP_TYPE_SIGNAL" ? signalOwner(tenant, name) : eventOwner(tenant, event);
  return openPayload(codec, owner, "payload", record.payload);
}

function ifReadable(read: () => unknown): unknown {
  try {
    return read();
  } catch {
    return undefined;
  }
}

export function stepInfo(codec: Codec, owner: Owner, record: StepRecordJson, value: unknown): StepInfo {
  const { name = "", event, childId, childKind = owner.kind } = record;
  return {
    name,
    type: enumName<StepInfo["type"]>("STEP_TYPE_", record.type) ?? "function",
    state: enumName<StepInfo["state"]>("STEP_STATE_", record.state) ?? "pending",
    signalNumber: record.signalNumber,
    awaited: record.awaited ?? false,
    openedAt: date(record.openedAt),
    completedAt: date(record.completedAt),
    until: date(record.until),
    value,
    duration: parseDuration(record.duration),
    retried: record.retried ?? false,
    unread: record.unread ?? false,
    error: failure(codec, { ...owner, kind: childKind }, record.error),
    event: event === undefined ? undefined : { name: event, key: record.eventKey ?? "" },
    child:
      childId === undefined
        ? undefined
        : { id: childId, kind: childKind, state: jobState(record.childState), detached: record.detached ?? false },
  };
}

function timelineOf(codec: Codec, job: JobJson): StepInfo[] {
  const owner = ownerOf(job);
  const results = new Map(job.steps?.map(({ name, result }) => [name, result]));
  return (job.timeline ?? []).map((record) => {
    const value = (): unknown =>
      record.type === "STEP_TYPE_FUNCTION"
        ? openResult(codec, owner, { result: results.get(record.name) })
        : stepValue(codec, owner.tenant, record);
    return stepInfo(codec, owner, record, ifReadable(value));
  });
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
    failOnTimeout: job.failOnTimeout ?? false,
    crashes: job.crashes ?? 0,
    history: (job.attemptHistory ?? []).map((attempt) => ({
      number: attempt.number ?? 0,
      fence: BigInt(attempt.fence ?? 0),
      worker: attempt.worker ?? "",
      build: attempt.build,
      startedAt: date(attempt.startedAt),
      endedAt: date(attempt.endedAt),
      end: enumName<NonNullable<AttemptInfo["end"]>>("ATTEMPT_END_", attempt.end),
      suspended: attempt.suspended ?? false,
      error: failure(codec, owner, attempt.error),
      log: (attempt.log?.lines ?? []).map((line) => ({
        at: date(line.at),
        text: codec.openText(owner, line.text ?? ""),
      })),
    })),
    steps: (job.steps ?? []).map((step) => step.name ?? ""),
    timeline: timelineOf(codec, job),
    suspended: job.suspended ?? false,
    suspensions: job.suspensions ?? 0,
    generation: job.generation ?? 0,
    unreadSignals: job.unreadSignals ?? 0,
    successor: job.successor,
    onFailure: job.onFailure,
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
    parentStep: job.parentStep,
    batch: job.batch,
    workflow: job.workflow,
    schedule: job.schedule,
  };
}
