import type { Scope } from "../../client/scope.js";
import type { StartedJob } from "../start.js";
import type { BranchesOwner } from "./branches.js";
import type { CheckpointGuard } from "./checkpoints.js";

/** The attempt to which the steps belong. */
export interface StepOwner extends Pick<BranchesOwner, "ended" | "calledLate"> {
  readonly job: StartedJob;
  readonly scope: Scope;
  /** Milliseconds for which the lease outlives a broken connection. Its calls are retried for that much longer. */
  readonly reconnectGrace: number | undefined;
  /** The attempt's `JobStopped` if its lease is lost. */
  lostLease(): Error | undefined;
  /** Whether the handler has been asked to stop, for any reason. */
  isStopped(): boolean;
  /** The signal that aborts when the handler is asked to stop. */
  stopSignal(): AbortSignal;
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
