import type { LeasedJob } from "../../gen/muster/v1/workers_pb.js";
import type { StopReason } from "../messages.js";
import type { Notes } from "./notes.js";
import type { Report } from "./report.js";
import type { Session } from "./session.js";

/** A job that the worker has received for one attempt. */
export interface Lease {
  readonly job: LeasedJob;
  readonly session: Session;
  readonly slots: number;
  /** The attempt's time limit in milliseconds, and its end on the monotonic clock. */
  timeout: number;
  deadline: number;
  /** When the job is handed back if it has not been sent to a process, on the monotonic clock. */
  readonly startBy: number;
  /** The state of a suspect's ConfirmStart call. */
  confirmation?: "pending" | "done";
  /** Set when the job is sent to its process. From then on, its handler may have started. */
  ticket?: number;
  stop?: StopReason;
  notes?: Notes;
  report?: Report;
}
