// Detects checkpoints that would make a later run skip a call that every run must repeat.

import { Permanent, workerError } from "../outcome.js";

/** Tracks the calls after `resume`, which a run that starts from a later checkpoint may skip. */
export class CheckpointGuard {
  #signal: string | undefined;
  #hasFollowUp = false;
  #skipsFollowUp = false;

  noteSignal(name: string): void {
    this.#signal = name;
  }

  noteFollowUp(): void {
    this.#hasFollowUp = true;
  }

  beforeCheckpoint(): void {
    if (this.#signal !== undefined) {
      const message =
        `The signal "${this.#signal}" is received between resume and checkpoint, so a later run could process it ` +
        "twice; receive it before resume, or use steps instead of a checkpoint";
      throw workerError(Permanent, "StepNotKept", message);
    }
    this.#skipsFollowUp = this.#hasFollowUp;
  }

  suspensionError(): Error | undefined {
    if (!this.#skipsFollowUp) return undefined;
    const message =
      "onSuccess was called between resume and checkpoint, so suspending the job could lose that follow-up job; " +
      "call it outside the code that the checkpoint skips, or use start";
    return workerError(Permanent, "ChildRefused", message);
  }
}
