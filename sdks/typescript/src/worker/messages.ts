// Messages between the main thread, which runs handlers, and the stream thread, which holds the session.

import type { JobFailure, Progress } from "../client/info.js";
import type { ErrorDetails } from "../core/errors.js";
import type { JobSpecJson } from "../gen/muster/v1/jobs_pb.js";
import type { LeasedJob } from "../gen/muster/v1/workers_pb.js";
import type { Settings } from "../net/settings.js";

export type StopReason = "cancel" | "leaseLost" | "shutdown";

/** Counts of acknowledged outcomes, lost leases and reconnections. */
export type WorkerStats = Record<
  "succeeded" | "failed" | "snoozed" | "throttled" | "cancelled" | "preempted" | "leasesLost" | "reconnects",
  number
>;

export interface ThreadConfig {
  settings: Settings;
  tenant: string | undefined;
  name: string;
  tenants: string[];
  queues: string[];
  kinds: { kind: string; minVersion: number; maxVersion: number }[];
  labels: Record<string, string>;
  concurrency: number;
  prefetch: number;
  sessionTtl: number;
  drainTimeout: number;
  stopWhenDrained: boolean;
}

/** How an attempt ended. Its data is already encrypted, and times are in milliseconds. */
export type Outcome =
  | { type: "succeeded"; result?: Uint8Array; children?: JobSpecJson[] }
  | { type: "failed"; error: JobFailure; permanent: boolean; after?: number }
  | { type: "snoozed"; error: JobFailure; after: number }
  | { type: "throttled"; error: JobFailure; after: number; key: string }
  | { type: "unstarted" };

/** An update from a running handler. An empty one is a heartbeat. */
export interface Note {
  progress?: Progress;
  checkpoint?: Uint8Array;
  lines?: string[];
}

export interface Start {
  job: LeasedJob;
  /** The attempt's deadline on the monotonic clock. */
  deadline: number;
}

export type ToThread =
  | { type: "ended"; attempts: [fence: bigint, outcome: Outcome][] }
  | { type: "note"; fence: bigint; note: Note }
  | { type: "shutdown"; immediate: boolean };

export type FromThread =
  | { type: "start"; jobs: Start[] }
  | { type: "stop"; fence: bigint; reason: StopReason }
  | { type: "node"; address: string }
  | { type: "log"; level: "info" | "warn"; message: string }
  | { type: "done"; stats: WorkerStats; rejection?: ErrorDetails };
