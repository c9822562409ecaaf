// Tracks the concurrent branches of a handler, and ends the attempt once each of them is waiting.

import { clearTimeout, setImmediate, setTimeout } from "node:timers";
import { SECOND } from "../../core/time.js";
import type { StepIdJson } from "../../gen/muster/v1/jobs_pb.js";
import { keyOf } from "./journal.js";

/** How long a step's failure has to reach the handler, for example through a `finally` block, while other branches wait. */
const FAILURE_TIME = 2 * SECOND;

/** The pending steps that a job or branch waits for, and how many of them must complete. */
export interface Suspension {
  steps: StepIdJson[];
  count: number;
}

/** The reason why a handler does not continue: it is suspended, or an error occurred that it must not catch. */
export type Interruption = { suspension: Suspension; error?: undefined } | { suspension?: undefined; error: Error };

export interface BranchesOwner {
  /** Called before a suspension. It may call `interrupt` instead. */
  beforeSuspending(): void;
  /** Called once, when the handler has been interrupted and nothing is in flight. */
  ended(interruption: Interruption): void;
  /** Called for each step call after `ended`. Such a call never returns. */
  calledLate(interruption: Interruption): void;
}

interface Waiter {
  /** Returns `undefined` once the branch can continue. */
  blockedOn(): Suspension | undefined;
  resolve(): void;
  reject(error: unknown): void;
}

export class Branches {
  readonly #waiters = new Set<Waiter>();
  /** The branches that can continue, with the lowest position first. */
  readonly #turns: { position: number; run(): Promise<void> }[] = [];
  #takingTurns = false;
  #inFlight = 0;
  #failureTimer: NodeJS.Timeout | undefined;
  #checkScheduled = false;
  #ended = false;
  interruption: Interruption | undefined;
  /** Set when the handler and its middleware have returned. The job is not suspended after that. */
  closed = false;

  constructor(private readonly owner: BranchesOwner) {}

  /** The pending steps that any branch is waiting for. */
  get awaited(): StepIdJson[] {
    return this.#suspension().steps;
  }

  /** Runs work that must finish before the job is suspended. */
  async track<T>(work: () => Promise<T>): Promise<T> {
    this.#inFlight++;
    try {
      return await work();
    } finally {
      this.#inFlight--;
      this.#scheduleCheck();
    }
  }

  /**
   * Postpones the suspension, which would discard the error that a branch is about to receive, if there are other branches.
   * `ownWork` is the number of `track` calls that the caller is in.
   */
  noteFailure(timeLeft: number, ownWork: number): void {
    if (this.closed || (this.#waiters.size === 0 && this.#inFlight <= ownWork && this.#turns.length === 0)) return;
    clearTimeout(this.#failureTimer);
    const end = (): void => {
      this.#failureTimer = undefined;
      this.#scheduleCheck();
    };
    this.#failureTimer = setTimeout(end, Math.min(FAILURE_TIME, timeLeft / 2));
  }

  /** Resolves once `blockedOn` returns `undefined`, and never if the handler is interrupted first. */
  wait(blockedOn: Waiter["blockedOn"]): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#ended && this.interruption) return this.owner.calledLate(this.interruption);
      if (!this.interruption && !blockedOn()) return resolve();
      this.#waiters.add({ blockedOn, resolve, reject });
      this.#scheduleCheck();
    });
  }

  /**
   * Calls `read` after the branches that receive earlier outcomes have continued and made their next calls. Every run of
   * the handler therefore receives the outcomes of its waits in the order of the cluster's log.
   */
  takeTurn<T>(position: number, read: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const index = this.#turns.findLastIndex((other) => other.position <= position) + 1;
      this.#turns.splice(index, 0, { position, run: () => read().then(resolve, reject) });
      if (!this.#takingTurns) void this.track(() => this.#runTurns());
    });
  }

  async #runTurns(): Promise<void> {
    this.#takingTurns = true;
    while (this.#turns.length > 0) {
      await new Promise((resolve) => setImmediate(resolve));
      await this.#turns.shift()?.run();
    }
    this.#takingTurns = false;
  }

  /** Stops a branch that makes a step call after the interruption. */
  block(): Promise<never> {
    return this.wait(() => undefined) as Promise<never>;
  }

  /** Continues the branches whose steps have completed. */
  wake(): void {
    if (this.interruption) return;
    for (const waiter of this.#waiters) {
      if (waiter.blockedOn()) continue;
      this.#waiters.delete(waiter);
      waiter.resolve();
    }
  }

  /** Ends the attempt with this error once the work in flight has finished. No further step starts. */
  interrupt(error: Error): void {
    this.interruption ??= { error };
    this.#scheduleCheck();
  }

  /** Forgets the waiting branches, so that they cannot suspend the job. With an error, they throw it. */
  discardWaiters(error?: Error): void {
    if (error) for (const waiter of this.#waiters) waiter.reject(error);
    else this.#turns.length = 0;
    this.#waiters.clear();
    clearTimeout(this.#failureTimer);
    this.#failureTimer = undefined;
  }

  /** The check runs after all microtasks, when every branch that could continue has made its next call. */
  #scheduleCheck(): void {
    if (this.#checkScheduled || !this.#canEnd) return;
    this.#checkScheduled = true;
    setImmediate(() => {
      this.#checkScheduled = false;
      if (this.#canEnd) this.#end();
    });
  }

  get #canEnd(): boolean {
    if (this.#ended || this.closed || this.#inFlight > 0) return false;
    return (this.#waiters.size > 0 && !this.#failureTimer) || this.interruption !== undefined;
  }

  #end(): void {
    this.#ended = true;
    this.owner.beforeSuspending();
    this.interruption ??= { suspension: this.#suspension() };
    // Nothing else refers to the handler's promises, so they and its variables can now be collected.
    this.#waiters.clear();
    this.owner.ended(this.interruption);
  }

  /** The job resumes as soon as any branch may be able to continue. */
  #suspension(): Suspension {
    const blocked = [...this.#waiters].flatMap((waiter) => waiter.blockedOn() ?? []);
    const steps = new Map(blocked.flatMap((branch) => branch.steps).map((id) => [keyOf(id), id]));
    return {
      steps: [...steps.values()],
      count: blocked.reduce((least, { count }) => Math.min(least, count), steps.size),
    };
  }
}
