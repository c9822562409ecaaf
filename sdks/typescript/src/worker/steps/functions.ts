// Tracks the step functions of one attempt that are running, and identifies the one that makes a call.

import { AsyncLocalStorage } from "node:async_hooks";

/** One execution of a step's function. It does not refer to the job, because a socket that it opens can retain it. */
export interface Execution {
  readonly name: string;
  /** The execution that called this step, if the step is nested. */
  readonly outer: Execution | undefined;
  /** The name of this step or a nested one, if its function has called `onSuccess`. */
  followUpStep?: string;
  /** The steps that the function has called at any depth, with a promise for the end of each that had to run. */
  nested?: Map<string, Promise<void> | undefined>;
  /** Whether the step's final outcome is stored. */
  isStored?: boolean;
  /** Aborts on a stop, and when this step or one around it times out. Undefined if none of them has a timeout. */
  signal?: AbortSignal;
}

const currentExecution = new AsyncLocalStorage<Execution>();

function ignore(): void {}

/** Whether the next try repeats a call that `caller` made in the failed try. It skips nested steps that are stored. */
export function isRepeated(caller: Execution | undefined, failed: Execution): boolean {
  return caller !== undefined && !caller.isStored && (caller === failed || isRepeated(caller.outer, failed));
}

export class Functions {
  readonly #running = new Set<Execution>();
  /** True while a function runs up to its first `await`. */
  isStarting = false;
  /** The first step that called `onSuccess` and that a replay would skip. */
  storedFollowUpStep: string | undefined;

  get isAnyRunning(): boolean {
    return this.#running.size > 0;
  }

  /** The running function to which the calling code belongs. Undefined in the handler's other branches. */
  get caller(): Execution | undefined {
    const execution = currentExecution.getStore();
    return execution && this.#running.has(execution) ? execution : undefined;
  }

  async run(execution: Execution, run: () => unknown): Promise<unknown> {
    this.#running.add(execution);
    try {
      return await currentExecution.run(execution, () => this.#start(run));
    } finally {
      this.#running.delete(execution);
    }
  }

  #start(run: () => unknown): unknown {
    const before = this.isStarting;
    this.isStarting = true;
    try {
      return run();
    } finally {
      this.isStarting = before;
    }
  }

  noteStored(execution: Execution): void {
    execution.isStored = true;
    this.storedFollowUpStep ??= execution.followUpStep;
  }

  /** Notes a step call, if a function has made it. */
  noteNested(name: string, running?: Promise<unknown>): void {
    for (let execution = this.caller; execution; execution = execution.outer)
      (execution.nested ??= new Map()).set(name, running?.then(ignore, ignore));
  }

  /** Notes a call of `onSuccess`. A replay skips that call if the calling step or any step around it is stored. */
  noteFollowUp(): void {
    const { caller } = this;
    for (let execution = caller; execution; execution = execution.outer) execution.followUpStep ??= caller?.name;
  }
}
