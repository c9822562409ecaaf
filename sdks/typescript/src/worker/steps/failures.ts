// Tracks the step failures that a handler has received, and whether it has compensated for them.

import type { StepRecordJson } from "../../gen/muster/v1/jobs_pb.js";
import { isControlFlow, withCauses } from "../outcome.js";

/** The number of errors that are searched for a wrapped failure. It exceeds the number of steps of a job. */
const CAUSES_MAX = 10_000;

interface Failure {
  /** The failed steps of the call that threw the error. */
  readonly records: readonly StepRecordJson[];
  compensated?: boolean;
}

export class Failures {
  readonly #thrown = new Map<unknown, Failure>();

  add(error: Error, records: readonly StepRecordJson[]): void {
    this.#thrown.set(error, { records });
  }

  /** Notes a new step, which compensates for the failures that the handler has received. */
  noteNewStep(): void {
    for (const failure of this.#thrown.values()) failure.compensated = true;
  }

  /** Notes a step that an earlier run recorded at this position. It compensates for the failures that precede it. */
  noteReplayedStep(recordedAt = 0): void {
    for (const failure of this.#thrown.values()) {
      // A function that has failed in this run has no position.
      if (failure.records.every(({ position = Infinity }) => position < recordedAt)) failure.compensated = true;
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
