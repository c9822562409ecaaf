// Detects concurrent branches that receive the same signal name.
//
// Signals are numbered in call order, so a branch that runs ahead in a replay could take the signal of another branch.
// It then waits for its turn until that other branch has made its call too, which reveals the conflict.

import type { StepIdJson } from "../../gen/muster/v1/jobs_pb.js";
import { Permanent } from "../outcome.js";
import { notKept } from "./errors.js";

/** The waits for signals that one call awaits. */
type Call = readonly StepIdJson[];

/** Returns the name of a signal for which each call awaits a wait that the other does not. */
function conflictingName(first: Call, second: Call): string | undefined {
  const [own, other] = [new Set(first), new Set(second)];
  const names = new Set(first.filter((id) => !other.has(id)).map(({ name }) => name));
  return second.find((id) => !own.has(id) && names.has(id.name))?.name;
}

export class Receivers {
  readonly #calls = new Set<Call>();

  constructor(private readonly fail: (error: Error) => void) {}

  /** Covers a call that awaits these waits, until its branch continues. */
  async during<T>(ids: readonly StepIdJson[], wait: () => Promise<T>): Promise<T> {
    const call = ids.filter((id) => id.signalNumber);
    if (call.length === 0) return wait();
    for (const other of this.#calls) {
      const name = conflictingName(call, other);
      if (name === undefined) continue;
      const message =
        `The signal "${name}" is received by two concurrent branches, which could swap their signals on a replay; ` +
        "receive it in only one of them, use job.gather to wait for several signals, and use job.race for a time limit";
      this.fail(notKept(Permanent, message));
    }
    this.#calls.add(call);
    try {
      return await wait();
    } finally {
      this.#calls.delete(call);
    }
  }
}
