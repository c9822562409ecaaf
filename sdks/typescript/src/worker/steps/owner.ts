import type { Scope } from "../../client/scope.js";
import type { Layers } from "../layers.js";
import type { Host } from "../messages.js";
import type { JobStopped } from "../outcome.js";
import type { StartedJob } from "../start.js";
import type { CheckpointGuard } from "./checkpoints.js";
import type { Execution } from "./functions.js";

/** The attempt to which the steps belong. */
export interface StepOwner {
  readonly job: StartedJob;
  readonly scope: Scope;
  readonly host: Host;
  readonly layers: Layers;
  /** Defined once the handler has been asked to stop. */
  stop(): JobStopped | undefined;
  /** The signal that aborts when the handler is asked to stop. */
  stopSignal(): AbortSignal;
  /** Whether the handler has read `job.signal` outside a step. */
  hasReadSignal(): boolean;
  /** Milliseconds until the attempt times out. */
  timeLeft(): number;
  /** The time at which the attempt has used this part of its timeout or of its heartbeat timeout. */
  timeAtShare(share: number): number;
  heartbeat(): void;
  /** Writes to the worker's own log. */
  warn(message: string): void;
  /** Writes to the job's log and the worker's, once per attempt for each class. */
  warnInLog(warningClass: string, message: string): void;
  /** Whether a group handler runs the job. */
  isGrouped(): boolean;
  /** Undefined until the handler calls `resume`. */
  checkpointGuard(): CheckpointGuard | undefined;
  /** Removes the jobs that the matching functions have passed to `onSuccess`. */
  dropFollowUps(matches: (caller: Execution | undefined) => boolean): void;
}

/** Whether the cluster supports the features of release 0.5. An older node rejects requests that contain their fields. */
export function hasLevel6(job: Pick<StartedJob, "featureLevel">): boolean {
  return job.featureLevel >= 6;
}
