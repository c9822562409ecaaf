// The part of a leased job that a handler needs. It travels as an array, which takes half as long to copy as an object.

import { toJson } from "@bufbuild/protobuf";
import { durationMs } from "@bufbuild/protobuf/wkt";
import type { Payload } from "../core/codec.js";
import { NO_BYTES } from "../core/text.js";
import { now } from "../core/time.js";
import { Encoding, type Payload as WirePayload, StepRecordSchema } from "../gen/muster/v1/jobs_pb.js";
import { FailedJobSchema, type LeasedJob } from "../gen/muster/v1/workers_pb.js";

export type Start = ReturnType<typeof toStart>;
export type StartedJob = ReturnType<typeof fromStart>;

export function payloadOf(payload: WirePayload | undefined): Payload {
  return {
    data: payload?.data ?? NO_BYTES,
    contentType: payload?.contentType ?? "",
    compressed: payload?.encoding === Encoding.ZSTD,
  };
}

/** The fields that most jobs do not have. Times are in milliseconds. */
function rareFields({ heartbeatTimeout, linger, rechecks, generation, failedJob }: LeasedJob) {
  if (!heartbeatTimeout && !linger && rechecks === 0 && generation === 0 && !failedJob) return undefined;
  return {
    heartbeatTimeout: heartbeatTimeout && durationMs(heartbeatTimeout),
    linger: linger && durationMs(linger),
    rechecks,
    generation,
    failedJob: failedJob && toJson(FailedJobSchema, failedJob),
  };
}

/** `deadline` is on the monotonic clock. The job may start only if the `Gate` accepts its `ticket`. */
export function toStart(job: LeasedJob, timeout: number, deadline: number, ticket: number) {
  const { data, contentType, compressed } = payloadOf(job.payload);
  // The handler's thread receives further records through the JSON API, so it uses that form for all of them.
  const timeline = job.timeline.length > 0 ? job.timeline.map((record) => toJson(StepRecordSchema, record)) : undefined;
  // prettier-ignore
  return [
    ticket, deadline, data, contentType, compressed,
    job.id, job.tenant, job.queue, job.kind, job.schemaVersion, job.attempt, job.maxAttempts, job.fence, job.metadata,
    job.limitKeys, job.orderingKey, job.sequence, job.batch, job.checkpoint, job.steps, job.parents, job.event, timeline,
    timeout, Math.max(1, job.slots), job.featureLevel, rareFields(job),
  ] as const;
}

export function fromStart(start: Start) {
  // prettier-ignore
  const [
    ticket, deadline, data, contentType, compressed,
    id, tenant, queue, kind, schemaVersion, attempt, maxAttempts, fence, metadata,
    limitKeys, orderingKey, sequence, batch, checkpoint, steps, parents, event, timeline,
    timeout, slots, featureLevel, rare,
  ] = start;
  // prettier-ignore
  return {
    ticket, deadline, payload: { data, contentType, compressed },
    id, tenant, queue, kind, schemaVersion, attempt, maxAttempts, fence, metadata,
    limitKeys, orderingKey, sequence, batch, checkpoint, steps, parents, event, timeline,
    timeout, slots, featureLevel, rare, leasedAt: timeout === Infinity ? now() : deadline - timeout,
  };
}
