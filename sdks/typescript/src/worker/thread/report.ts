import { fromJson, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { JobSpecSchema } from "../../gen/muster/v1/jobs_pb.js";
import type { AttemptReportSchema } from "../../gen/muster/v1/workers_pb.js";
import type { Outcome, StopReason } from "../messages.js";

export interface Report {
  outcome: Exclude<NonNullable<MessageInitShape<typeof AttemptReportSchema>["outcome"]>, { case: undefined }>;
  /** An upper bound for its size in a frame. */
  bytes: number;
}

const OVERHEAD = 256;
/** The class, message and details of an error. */
const ERROR_BYTES = 21 << 10;
/** The name and number of a step. */
const STEP_BYTES = 144;

/** A result is always reported as a success. An error after a stop request is reported as that stop. */
export function toReport(outcome: Outcome, stop: StopReason | undefined): Report {
  if (outcome.type === "succeeded") {
    const children = outcome.children?.map((child) => fromJson(JobSpecSchema, JSON.parse(JSON.stringify(child)))) ?? [];
    const bytes = children.reduce(
      (sum, child) => sum + 8 + toBinary(JobSpecSchema, child).length,
      OVERHEAD + (outcome.result?.length ?? 0),
    );
    return { outcome: { case: "succeeded", value: { result: outcome.result, children } }, bytes };
  }
  if (stop === "cancel") return { outcome: { case: "cancelled", value: {} }, bytes: OVERHEAD };
  if (outcome.type === "suspended") {
    const { steps, count } = outcome;
    return { outcome: { case: "suspended", value: { steps, count } }, bytes: OVERHEAD + steps.length * STEP_BYTES };
  }
  if (stop !== undefined || outcome.type === "unstarted")
    return { outcome: { case: "preempted", value: {} }, bytes: OVERHEAD };
  const { error } = outcome;
  const after = outcome.after === undefined ? undefined : durationFromMs(outcome.after);
  switch (outcome.type) {
    case "failed":
      return {
        outcome: {
          case: "failed",
          value: {
            error,
            notRetryable: outcome.permanent,
            retryAfter: after,
            crashed: outcome.crashed,
            failedSteps: outcome.failedSteps,
          },
        },
        bytes: ERROR_BYTES + (outcome.failedSteps?.length ?? 0) * STEP_BYTES,
      };
    case "snoozed":
      return { outcome: { case: "snoozed", value: { error, delay: after } }, bytes: ERROR_BYTES };
    case "throttled":
      return {
        outcome: { case: "throttled", value: { error, key: outcome.key, retryAfter: after } },
        bytes: ERROR_BYTES,
      };
  }
}
