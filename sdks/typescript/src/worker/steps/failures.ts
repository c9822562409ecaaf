// Tracks the step failures that a handler has received, and whether it has compensated for them.

import type { StepRecordJson } from "../../gen/muster/v1/jobs_pb.js";
import { isControlFlow, withCauses } from "../outcome.js";

/** The number of errors that are searched for a wrapped failure. It exceeds the number of steps of a job. */
const CAUSES_MAX = 10_000;

/** The failed steps of the call that threw an error. */
type Failure = readonly StepRecordJson[];

export class Failures {
  readonly #thrown = new Map<unknown, Failure>();
  /** The names of the compensated steps. Reading such a step again throws a new error object. */
  readonly #compensated = new Set<string | undefined>();

  add(error: Error, failure: Failure): void {
    this.#thrown.set(error, failure);
  }

  /** Notes a new step, which compensates for the failures that the handler has received. */
  noteNewStep(): void {
    for (const failure of this.#thrown.values()) this.#compensate(failure);
  }

  /** Notes a step that an earlier run recorded at this position. It compensates for the failures that precede it. */
  noteReplayedStep(recordedAt = 0): void {
    for (const failure of this.#thrown.values()) {
      // A function that has failed in this run has no position.
      if (failure.every(({ position = Infinity }) => position < recordedAt)) this.#compensate(failure);
    }
  }

  #compensate(failure: Failure): void {
    for (const { name } of failure) this.#compensated.add(name);
  }

  /** The steps that a redrive must run again. Undefined unless the error is or wraps the failure of a step. */
  failedSteps(error: unknown): string[] | undefined {
    if (this.#thrown.size === 0 || isControlFlow(error)) return undefined;
    const failures = withCauses(error, CAUSES_MAX)
      .map((cause) => this.#thrown.get(cause))
      .filter((failure) => failure !== undefined);
    if (failures.length === 0) return undefined;
    const records = failures.filter((failure) => !failure.some(({ name }) => this.#compensated.has(name))).flat();
    return [...new Set(records.map(({ name = "" }) => name))];
  }
}
