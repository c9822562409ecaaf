// TypeScript 6 and later load the types of Node.js only on request.
/// <reference types="node" preserve="true" />

export type { BatchHandle, BatchInfo, BatchOptions } from "./client/batches.js";
export { BulkEnqueueError, type BulkOptions } from "./client/enqueue.js";
export type { EventRule, Events, PublishedEvent, PublishOptions } from "./client/events.js";
export {
  type EnqueuedJob,
  JobFailedError,
  type JobHandle,
  type RedriveOptions,
  type SentSignal,
  type SignalOptions,
} from "./client/handle.js";
export type { AttemptInfo, JobFailure, JobInfo, JobOrigin, JobState, Progress, StepInfo } from "./client/info.js";
export {
  type AnyJob,
  defineJob,
  type DefinitionOptions,
  type EnqueueOptions,
  type JobDefinition,
  type JobRequest,
} from "./client/job.js";
export type { Backoff, EventWait, JobOptions, Priority, Unique } from "./client/options.js";
export type { Outbox, OutboxOptions } from "./client/outbox.js";
export type { CatchUp, ScheduleInfo, ScheduleOptions, Schedules } from "./client/schedules.js";
export type { EnqueueMiddleware } from "./client/scope.js";
export type { SignalledJob } from "./client/signal-with-start.js";
export type { OutboxConnection } from "./client/transaction.js";
export type { CancelOptions, WaitOptions } from "./client/wait.js";
export type { WatchToken, WatchTokenOptions } from "./client/watch-token.js";
export type { Dependency, WorkflowHandle, WorkflowInfo, WorkflowJobs, WorkflowOptions } from "./client/workflows.js";
export type { Duration } from "./core/check.js";
export {
  DecryptionError,
  InvalidArgumentError,
  MusterError,
  NotDoneError,
  OutcomeUnknownError,
  RequestError,
  WaitTimeoutError,
} from "./core/errors.js";
export type { Jsonified } from "./core/json-type.js";
export { Keyring } from "./core/keyring.js";
export { Muster, type MusterOptions } from "./muster.js";
export type { TlsOptions } from "./net/settings.js";
export type { FailedJob, Handler, JobContext, Middleware, ParentResult } from "./worker/context.js";
export type { GroupedJob, GroupHandler, GroupOptions } from "./worker/group.js";
export type { StopReason, WorkerStats } from "./worker/messages.js";
export type { HandleOptions, Logger, RunOptions, WorkerOptions } from "./worker/options.js";
export { JobStopped, Permanent, Retry, Snooze, Suspended, Throttled } from "./worker/outcome.js";
export type {
  ChildOptions,
  ChildWait,
  ExpectOptions,
  ReceivedEvent,
  ReceiveOptions,
  StepOptions,
  Wait,
  Winner,
} from "./worker/steps/api.js";
export { ChildFailed, StepFailed, StepMismatch, StepTimedOut } from "./worker/steps/errors.js";
export type { Worker } from "./worker/worker.js";
