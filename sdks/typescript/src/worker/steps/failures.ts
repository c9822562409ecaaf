// Tracks the step failures that a handler has received, and whether it has compensated for them.

import type { StepRecordJson } from "../../gen/muster/v1/jobs_pb.js";
import { isControlFlow, withCauses } from "../outcome.js";

/** The number of errors that are searched for a wrapped failure. It exceeds the number of steps of a job. */
const CAUSES_MAX = 10_000;

export interface Failure {
  /** The failed steps of the call that threw the error. */
  readonly records: readonly StepRecordJson[];
  /** Whether this run is the first to receive the failure, so that every replayed step precedes it. */
  readonly isNew: boolean;
  compensated?: boolean;
}

export class Failures {
  readonly #thrown = new Map<unknown, Failure>();

  add(error: Error, failure: Failure): void {
    this.#thrown.set(error, failure);
  }

  /** Notes a new step, which compensates for the failures that the handler has received. */
  noteNewStep(): void {
    for (const failure of this.#thrown.values()) failure.compensated = true;
  }

  /**
   * Notes a step of an earlier run. That run may have compensated with it, unless the step is known to precede the
   * failure. A function that succeeded has no `record`, so its time is unknown.
   */
  noteReplayedStep(record: StepRecordJson | undefined): void {
    const recordedAt = Date.parse(record?.openedAt ?? record?.completedAt ?? "");
    for (const failure of this.#thrown.values()) {
      const precedes =
        failure.isNew || failure.records.some(({ completedAt = "" }) => recordedAt < Date.parse(completedAt));
      if (!precedes) failure.compensated = true;
    }
  }

  /** The steps that a redrive must run again. Undefined unless the error is or wraps the failure of a step. */
  failedSteps(error: unknown): string[] | undefined {
    if (this.#thrown.size === 0 || isControlFlow(error)) return undefined;
    const failures = withCauses(error, CAUSES_MAX).flatMap((cause) => this.#thrown.get(cause) ?? []);
    if (failures.length === 0) return undefined;
    const records = failures.flatMap((failure) => (failure.compensated ? [] : failure.records));
    return [...new Set(records.map(({ name = "" }) => name))];
  }
}
