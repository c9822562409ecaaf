// Serialises and encrypts the values that a handler stores: its result, its checkpoint and the results of its steps.

import type { Codec } from "../core/codec.js";
import { encodeJson } from "../core/json.js";
import type { Owner } from "../core/keyring.js";
import { Permanent, workerError } from "./outcome.js";

/** The size limit of a stored value, and the error class of a job that exceeds it. */
interface Limit {
  bytes: number;
  errorClass: string;
}

export const RESULT_LIMIT: Limit = { bytes: 256 << 10, errorClass: "ResultTooLarge" };
export const STEP_LIMIT: Limit = { bytes: 256 << 10, errorClass: "StepNotKept" };
export const CHECKPOINT_LIMIT: Limit = { bytes: 64 << 10, errorClass: "CheckpointTooLarge" };

export function encodeValue(field: string, value: unknown): Uint8Array {
  try {
    return encodeJson(field, value);
  } catch (error) {
    throw workerError(Permanent, "Encode", error);
  }
}

export function sealValue(
  codec: Codec,
  job: Owner & { id: string },
  subject: string,
  plain: Uint8Array,
  limit: Limit,
): Uint8Array {
  const sealed = codec.sealResult(job, job.id, plain);
  if (sealed.length <= limit.bytes) return sealed;
  const message = `The ${subject} has ${sealed.length} bytes; the limit is ${limit.bytes}`;
  throw workerError(Permanent, limit.errorClass, message);
}
