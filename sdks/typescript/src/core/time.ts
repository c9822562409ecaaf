export const SECOND = 1000;
export const DAY = 86_400 * SECOND;

/** Milliseconds on a monotonic clock that all threads of the process share. */
export function now(): number {
  const [seconds, nanos] = process.hrtime();
  return seconds * SECOND + nanos / 1e6;
}

/** Exponential backoff with jitter, from 20 ms up to `max` milliseconds. */
export function backoff(failures: number, max: number): number {
  return Math.min(10 * 2 ** failures, max) * (0.5 + Math.random() / 2);
}

/** An abort signal that fires after a timeout or with one of its parents. Call `release` when done. */
export class Timeout {
  readonly #controller = new AbortController();
  readonly #parents: AbortSignal[];
  readonly #timer: NodeJS.Timeout;
  readonly #forward = (): void => this.#controller.abort(this.#parents.find((parent) => parent.aborted)?.reason);
  readonly signal: AbortSignal = this.#controller.signal;
  expired = false;

  constructor(milliseconds: number, ...parents: (AbortSignal | undefined)[]) {
    this.#parents = parents.filter((parent) => parent !== undefined);
    this.#timer = setTimeout(() => {
      this.expired = true;
      this.#controller.abort();
    }, milliseconds);
    for (const parent of this.#parents) {
      if (parent.aborted) this.#forward();
      parent.addEventListener("abort", this.#forward);
    }
  }

  restart(): void {
    this.#timer.refresh();
  }

  release(): void {
    clearTimeout(this.#timer);
    for (const parent of this.#parents) parent.removeEventListener("abort", this.#forward);
  }
}

/** Resolves after the delay, or earlier if one of the signals fires. */
export async function pause(milliseconds: number, ...signals: (AbortSignal | undefined)[]): Promise<void> {
  const timeout = new Timeout(milliseconds, ...signals);
  if (!timeout.signal.aborted) await new Promise((resolve) => timeout.signal.addEventListener("abort", resolve));
  timeout.release();
}
