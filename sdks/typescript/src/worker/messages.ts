// Messages between a main thread that runs handlers and the thread or supervisor that holds the session.

import type { MessagePort } from "node:worker_threads";
import type { JobFailure, Progress } from "../client/info.js";
import type { ErrorDetails } from "../core/errors.js";
import type { JobSpecJson } from "../gen/muster/v1/jobs_pb.js";
import type { Settings } from "../net/settings.js";
import type { Start } from "./start.js";
import type { Suspension } from "./steps/branches.js";

export type StopReason = "cancel" | "leaseLost" | "shutdown";

/** Counts of acknowledged outcomes, lost leases and reconnections. */
export type WorkerStats = Record<
  | "succeeded"
  | "failed"
  | "suspended"
  | "snoozed"
  | "throttled"
  | "cancelled"
  | "preempted"
  | "leasesLost"
  | "reconnects",
  number
>;

export interface KindRange {
  kind: string;
  minVersion: number;
  maxVersion: number;
}

export interface ThreadConfig {
  settings: Settings;
  tenant: string | undefined;
  name: string;
  tenants: string[];
  queues: string[];
  kinds: KindRange[];
  /** The registered handlers, and whether each needs a process of its own. */
  routes: (KindRange & { isolate: boolean })[];
  labels: Record<string, string>;
  concurrency: number;
  prefetch: number;
  sessionTtl: number;
  reconnectGrace: number;
  drainTimeout: number;
  stopGrace: number;
  stopWhenDrained: boolean;
  healthAddress: { host: string; port: number } | undefined;
  hasLogger: boolean;
  /** False if the event loop may be paused on purpose, by a debugger or a test. */
  detectsBlocking: boolean;
  /** Whether a supervisor in another process holds the session. */
  supervised: boolean;
  /** Whether the application listens for SIGHUP, which then does not shut the worker down. */
  handlesHangup: boolean;
}

/** The `workerData` of a helper thread. `memory` belongs to a `Gate`. */
export interface ThreadData {
  config: ThreadConfig;
  port: MessagePort;
  memory: SharedArrayBuffer;
}

/** How an attempt ended. Its data is already encrypted, and times are in milliseconds. */
export type Outcome =
  | { type: "succeeded"; result?: Uint8Array; children?: JobSpecJson[] }
  | { type: "failed"; error: JobFailure; permanent: boolean; after?: number; crashed?: boolean; failedSteps?: string[] }
  | ({ type: "suspended" } & Suspension)
  | { type: "snoozed"; error: JobFailure; after: number }
  | { type: "throttled"; error: JobFailure; after: number; key: string }
  | { type: "unstarted" };

/** An update from a running handler. An empty one is a heartbeat. */
export interface Note {
  progress?: Progress;
  checkpoint?: Uint8Array;
  lines?: string[];
}

export type FromHandlers =
  | { type: "ended"; attempts: [fence: bigint, outcome: Outcome][] }
  | { type: "note"; fence: bigint; note: Note }
  | { type: "shutdown"; immediate: boolean }
  // `memory` is the resident size of a supervised process, in bytes.
  | { type: "pong"; memory: number }
  // The process is about to exit. `attempts` lists every attempt that had started.
  | { type: "exiting"; attempts: [fence: bigint, outcome: Outcome][]; uncaught: boolean }
  // The jobs with tickets from `first` up to, but not including, `end` will not start.
  | { type: "recalled"; first: number; end: number }
  // A supervised process has loaded the application.
  | { type: "ready"; config: ThreadConfig };

export type ToHandlers =
  // A supervisor packs the jobs, so that the relay thread does not have to decode them.
  | { type: "start"; jobs: Start[] | Uint8Array }
  | { type: "stop"; fence: bigint; reason: StopReason }
  | { type: "ping" }
  // The helper thread responds to this message itself, with `recalled`.
  | { type: "recall"; end: number }
  | { type: "node"; address: string }
  | { type: "log"; level: "info" | "warn"; message: string }
  // `failure` explains why the worker could not continue.
  | { type: "done"; stats: WorkerStats; rejection?: ErrorDetails; failure?: string };
