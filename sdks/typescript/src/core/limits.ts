// Limits of the cluster that several parts of the client must observe.

import type { JobSpecJson } from "../gen/muster/v1/jobs_pb.js";

export const METADATA_PAIRS_MAX = 16;
export const METADATA_BYTES_MAX = 1024;
/** A node accepts 1 MiB of JSON besides the payloads. */
export const REQUEST_OVERHEAD_MAX = 1000 << 10;

/** The bytes of `json` that are not payload data of these jobs. */
export function overheadOf(json: string, specs: readonly JobSpecJson[]): number {
  const payloadBytes = (spec: JobSpecJson | undefined): number => spec?.payload?.data?.length ?? 0;
  return specs.reduce(
    (bytes, spec) => bytes - payloadBytes(spec) - payloadBytes(spec.onCancel) - payloadBytes(spec.onFailure),
    Buffer.byteLength(json),
  );
}
