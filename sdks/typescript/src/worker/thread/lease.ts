import type { LeasedJob } from "../../gen/muster/v1/workers_pb.js";
import type { Amendment, StopReason } from "../messages.js";
import type { Notes } from "./notes.js";
import type { HandlerProcess } from "./process.js";
import type { Report } from "./report.js";
import type { Session } from "./session.js";
import type { AttemptState } from "./states.js";

/** A job that the worker has received for one attempt. */
export interface Lease {
  /** Only `Pool.handle` changes the state. */
  state: AttemptState;
  readonly job: LeasedJob;
  session: Session;
  readonly slots: number;
  /** The attempt's time limit in milliseconds, and its end on the monotonic clock. */
  timeout: number;
  deadline: number;
  /** When the job is handed back if it has not been sent to a process, on the monotonic clock. */
  readonly startBy: number;
  /** When the job is handed back if it has no slot, because it holds a shared limit. */
  readonly placeBy: number;
  /** The process in which the attempt occupies slots. It may still be loading. */
  process?: HandlerProcess;
  /** The job's position among the jobs that were sent to its process. */
  ticket?: number;
  stop?: StopReason;
  notes?: Notes;
  report?: Report;
  /** An amendment that waits for the report's acknowledgement. */
  amendment?: Amendment;
}
