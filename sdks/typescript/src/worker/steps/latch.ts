// Decides which steps start after a stop request, and whether the stop replaces the handler's result.

import type { StepIdJson } from "../../gen/muster/v1/jobs_pb.js";
import type { JobStopped } from "../outcome.js";
import { keyOf } from "./journal.js";

/** Records the steps that a stop has reached, so that a handler cannot succeed by catching their errors. */
export class StopLatch {
  /** The steps that the stop has rejected or interrupted, and that have not completed since. */
  readonly #unfinished = new Set<string>();
  #observed = false;

  constructor(
    private readonly stop: () => JobStopped | undefined,
    private readonly hasReadSignal: () => boolean,
  ) {}

  /** The error for a new step, unless the step may start. */
  get rejection(): JobStopped | undefined {
    const stop = this.stop();
    return stop?.reason === "cancel" && (this.#observed || this.hasReadSignal()) ? undefined : stop;
  }

  /** The error that replaces the handler's result or suspension. */
  get outcome(): JobStopped | undefined {
    return this.#unfinished.size > 0 ? this.stop() : undefined;
  }

  /** Records that the handler knows about a cancellation, so that its later steps count as cleanup. */
  observe(): void {
    if (this.stop()) this.#observed = true;
  }

  /** Records that a step has finished without an outcome. It has no effect before a stop. */
  interrupt(id: StepIdJson): void {
    if (this.stop()) this.#unfinished.add(keyOf(id));
  }

  complete(id: StepIdJson): void {
    this.#unfinished.delete(keyOf(id));
  }
}
