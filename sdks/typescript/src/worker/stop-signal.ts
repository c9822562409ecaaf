// An attempt's abort signal, which detects whether the handler has seen the stop.

import { getEventListeners } from "node:events";
import type { JobStopped } from "./outcome.js";

export class StopSignal {
  readonly #controller = new AbortController();
  /** The listeners that step functions have added. */
  #stepListeners: WeakSet<object> | undefined;
  #aborted = false;
  readonly signal: AbortSignal = this.#controller.signal;

  /** `observed` is called when code outside a step function is notified of the stop, or reads it. */
  constructor(
    private readonly isInStep: () => boolean,
    private readonly observed: () => void,
  ) {}

  /** Starts to distinguish the listeners of step functions, which jobs without steps do not need. */
  trackSteps(): void {
    const listeners = (this.#stepListeners = new WeakSet());
    const add = this.signal.addEventListener.bind(this.signal);
    this.signal.addEventListener = (...values: Parameters<typeof add>): void => {
      add(...values);
      if (values[1] && this.isInStep()) listeners.add(values[1]);
    };
  }

  abort(reason: JobStopped): void {
    if (this.#aborted) return;
    this.#aborted = true;
    const { signal } = this;
    if (getEventListeners(signal, "abort").some((listener) => !this.#stepListeners?.has(listener))) this.observed();
    this.#controller.abort(reason);
    for (const property of ["aborted", "reason", "throwIfAborted"]) {
      const value: unknown = Reflect.get(signal, property);
      const get = (): unknown => {
        if (!this.isInStep()) this.observed();
        return value;
      };
      Object.defineProperty(signal, property, { get, configurable: true });
    }
  }
}
