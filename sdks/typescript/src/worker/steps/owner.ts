import type { Scope } from "../../client/scope.js";
import type { JobStopped } from "../outcome.js";
import type { StartedJob } from "../start.js";
import type { BranchesOwner } from "./branches.js";
import type { CheckpointGuard } from "./checkpoints.js";

/** The attempt to which the steps belong. */
export interface StepOwner extends Pick<BranchesOwner, "ended" | "calledLate"> {
  readonly job: StartedJob;
  readonly scope: Scope;
  /** Milliseconds for which the lease outlives a broken connection. Its calls are retried for that much longer. */
  readonly reconnectGrace: number | undefined;
  /** Delivers pending stop requests without returning to the event loop. */
  poll(): void;
  /** Defined once the handler has been asked to stop. */
  stop(): JobStopped | undefined;
  /** The signal that aborts when the handler is asked to stop. */
  stopSignal(): AbortSignal;
  /** Whether the handler has read `job.signal` outside a step. */
  hasReadSignal(): boolean;
  /** Milliseconds until the attempt times out. */
  timeLeft(): number;
  heartbeat(): void;
  /** Writes to the worker's own log. */
  warn(message: string): void;
  /** Whether a group handler runs the job. */
  isGrouped(): boolean;
  /** Undefined until the handler calls `resume`. */
  checkpointGuard(): CheckpointGuard | undefined;
}
