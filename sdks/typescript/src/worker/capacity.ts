// Retries the calls of a handler during an outage, and while a quota, the backlog, the memory or the disks are full.

import type { DescMethod } from "@bufbuild/protobuf";
import { OutcomeUnknownError, RequestError } from "../core/errors.js";
import { backoff, now, pause, SECOND } from "../core/time.js";
import type { Request, Response } from "../net/backend.js";
import type { StepOwner } from "./steps/owner.js";

/** A quarter of the shortest heartbeat timeout. */
const HEARTBEAT_INTERVAL = SECOND / 4;
/** The time that the worker needs to report an outcome before the attempt times out. */
const REPORT_TIME = SECOND;
const OUTAGE_CODES = ["unavailable", "deadline_exceeded"];

/** The retry delay, if the cluster temporarily lacks capacity for the call. */
export function capacityDelay({ code, reason, retryAfter }: RequestError): number | undefined {
  return code === "resource_exhausted" && reason !== "OVERLOADED" ? retryAfter : undefined;
}

/** Retries until the call's deadline, or for the rest of the attempt after an outage or a `paced` rejection. */
export async function callWithCapacity<M extends DescMethod>(
  owner: StepOwner,
  method: M,
  request: Request<M>,
): Promise<Response<M>> {
  const timeout = owner.scope.backend.settings?.timeout ?? 0;
  let deadline = now() + timeout;
  let paced = 0;
  let unknown: OutcomeUnknownError | undefined;
  for (;;) {
    try {
      return await owner.scope.call(method, request, { failIfFull: true, extraTime: owner.host.reconnectGrace });
    } catch (error) {
      if (!(error instanceof RequestError)) throw error;
      let delay = capacityDelay(error);
      if (delay !== undefined && "paced" in error.facts && owner.timeLeft() > 0) {
        if (paced++ === 0) owner.warn(`Job ${owner.job.id} is waiting for capacity: ${error.message}`);
        delay = backoff(paced + 2, SECOND);
        deadline = now() + delay + timeout;
      } else if (OUTAGE_CODES.includes(error.code) && owner.timeLeft() > 0) {
        delay = HEARTBEAT_INTERVAL;
        deadline = now() + delay + timeout;
      } else if (delay === undefined || delay >= Math.min(deadline - now(), owner.timeLeft() - REPORT_TIME)) {
        // A later rejection does not prove that an unanswered request had no effect.
        throw unknown ?? error;
      }
      if (error instanceof OutcomeUnknownError) unknown = error;
      await wait(owner, delay);
    }
  }
}

/** Sends heartbeats during the delay. Throws `JobStopped` if the attempt must stop. */
async function wait(owner: StepOwner, delay: number): Promise<void> {
  for (const end = now() + delay; now() < end && !owner.stop();) {
    owner.heartbeat();
    await pause(Math.max(1, Math.min(end - now(), HEARTBEAT_INTERVAL)));
  }
  owner.stopSignal().throwIfAborted();
}
