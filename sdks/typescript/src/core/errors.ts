import { types } from "node:util";
import { brand } from "./brand.js";

/** Base class of the errors that this package throws. */
export class MusterError extends Error {
  override name = "MusterError";
}

/** An argument or option is invalid. Nothing was sent to the cluster. */
export class InvalidArgumentError extends MusterError {
  override name = "InvalidArgumentError";

  constructor(
    /** Path of the invalid argument, such as `maxAttempts` or `input.order`. */
    readonly field: string,
    problem: string,
  ) {
    super(`${field}: ${problem}`);
  }
}

/** Encrypted data cannot be read because its key is missing or the data was altered. */
export class DecryptionError extends MusterError {
  override name = "DecryptionError";
}

/** Why a request failed. */
export interface ErrorDetails {
  /** The status code, such as `not_found`. */
  code: string;
  /** The machine-readable reason, such as `JOB_NOT_FOUND`. */
  reason: string;
  message: string;
  field?: string;
  /** Milliseconds after which a retry may succeed. */
  retryAfter?: number;
  facts?: Record<string, string>;
}

/** A request to the cluster failed. It is either a `NotDoneError` or an `OutcomeUnknownError`. */
export abstract class RequestError extends MusterError implements ErrorDetails {
  readonly code: string;
  readonly reason: string;
  readonly field: string | undefined;
  readonly retryAfter: number | undefined;
  readonly facts: Record<string, string>;

  constructor(
    details: ErrorDetails,
    /** The id of the job, workflow, batch or event that the request tried to create. */
    readonly id?: string,
  ) {
    super(`${details.reason}: ${details.message}`);
    this.code = details.code;
    this.reason = details.reason;
    this.field = details.field;
    this.retryAfter = details.retryAfter;
    this.facts = details.facts ?? {};
  }
}

/** The request had no effect. */
export class NotDoneError extends RequestError {
  override name = "NotDoneError";
}

/** The request may have taken effect. Sending it again with the same id or idempotency key is safe. */
export class OutcomeUnknownError extends RequestError {
  override name = "OutcomeUnknownError";
}

/** A job, workflow or batch did not finish within the time to wait. It is not cancelled. */
export class WaitTimeoutError extends MusterError {
  override name = "WaitTimeoutError";
}

brand({
  MusterError,
  InvalidArgumentError,
  DecryptionError,
  RequestError,
  NotDoneError,
  OutcomeUnknownError,
  WaitTimeoutError,
});

export const NEEDS_UPGRADE = "Durable functions need release 0.4 on every node and `muster cluster upgrade`";

export function needsRelease5(feature: string): string {
  return `${feature} needs release 0.5 on every node and \`muster cluster upgrade\``;
}

/** Whether the node does not know the call or one of its fields, or the cluster's feature level is too low for it. */
export function needsUpgrade(error: unknown): boolean {
  if (!(error instanceof RequestError)) return false;
  // A feature level that is too low has no reason of its own.
  const needsLevel = error.field === "level" || error.message.includes("no value until `muster cluster upgrade`");
  return error.code === "unimplemented" || error.reason === "REQUEST_UNREADABLE" || needsLevel;
}

export function messageOf(error: unknown): string {
  // In the sandbox of Jest, errors from Node.js itself are not instances of the global Error.
  return error instanceof Error || types.isNativeError(error) ? error.message : String(error);
}
