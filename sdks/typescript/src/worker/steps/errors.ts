import type { JobFailure, JobState } from "../../client/info.js";
import { brand } from "../../core/brand.js";
import { DecryptionError, InvalidArgumentError, messageOf, NEEDS_UPGRADE, RequestError } from "../../core/errors.js";
import { Permanent, Retry, workerError } from "../outcome.js";

/** A step has failed, and fails in the same way in every replay. If the handler does not catch it, the job is dead. */
export class StepFailed extends Permanent {
  override name = "StepFailed";

  constructor(
    /** The name of the step. */
    readonly step: string,
    readonly error: Pick<JobFailure, "class" | "message">,
    summary = "failed",
  ) {
    super(`Step "${step}" ${summary}: ${error.class}: ${error.message}`);
  }
}

/** The child job of a step is dead, cancelled or expired. */
export class ChildFailed extends StepFailed {
  override name = "ChildFailed";

  constructor(
    step: string,
    error: Pick<JobFailure, "class" | "message">,
    readonly childId: string,
    readonly state: JobState,
  ) {
    super(step, error, `failed because its child job ${childId} is ${state}`);
  }
}

/** The job has a step of another type with this name. The job is retried, so that a rollback can repair it. */
export class StepMismatch extends Retry {
  override name = "StepMismatch";
}

/** The function of a step ran for longer than its `timeout`. */
export class StepTimedOut extends Error {
  override name = "StepTimedOut";
}

brand({ StepFailed, ChildFailed, StepMismatch, StepTimedOut });

/** The error for a step that the cluster did not store. */
export function notKept(type: typeof Permanent | typeof Retry, cause: unknown): Error {
  return workerError(type, "StepNotKept", cause);
}

/** Runs `action`. An invalid argument fails the job permanently, because every replay would pass it again. */
export function checked<T>(action: () => T): T {
  try {
    return action();
  } catch (error) {
    throw error instanceof InvalidArgumentError ? notKept(Permanent, error) : error;
  }
}

/** The error for a failed call of KeepStep or OpenSteps. `summary` names the step. */
export function rejected(summary: string, error: unknown, needsUpgrade: boolean): Error {
  if (needsUpgrade) return notKept(Retry, `${summary}: ${NEEDS_UPGRADE} (${messageOf(error)})`);
  const message = `${summary}: ${messageOf(error)}`;
  if (!(error instanceof RequestError)) return notKept(Retry, message);
  if (error.reason === "STEP_MISMATCH") return new StepMismatch(message);
  const permanent = (error.code === "invalid_argument" && error.field !== "level") || error.reason === "DEADLOCK";
  return notKept(permanent ? Permanent : Retry, message);
}

/** The error for a stored result or payload that cannot be decrypted, parsed or validated. A rollback may repair it. */
export function unreadable(name: string, error: unknown): unknown {
  const message = `The result of step "${name}" cannot be read: ${messageOf(error)}`;
  if (error instanceof DecryptionError) return workerError(Retry, "StepEncrypted", message);
  return error instanceof InvalidArgumentError ? workerError(Retry, "StepUnreadable", message) : error;
}
