// Memory that a process's main thread shares with its helper thread. It works while the main thread is blocked.

const NEXT_TICKET = 0;
const MAY_EXIT = 1;

/** Tickets are 32-bit integers that wrap around. */
export function nextTicket(ticket: number): number {
  return (ticket + 1) | 0;
}

export function precedes(ticket: number, other: number): boolean {
  return ((ticket - other) | 0) < 0;
}

/** Jobs are sent to the main thread with consecutive tickets. Each ticket is either claimed or recalled, never both. */
export class Gate {
  readonly #cells: Int32Array;

  constructor(readonly memory = new SharedArrayBuffer(8)) {
    this.#cells = new Int32Array(memory);
  }

  /** Whether the job with this ticket may start. The main thread calls it for every ticket, in order. */
  claim(ticket: number): boolean {
    return Atomics.compareExchange(this.#cells, NEXT_TICKET, ticket, nextTicket(ticket)) === ticket;
  }

  /** Invalidates the unclaimed tickets that precede `end`, and returns the first of them. */
  recall(end: number): number {
    return Atomics.exchange(this.#cells, NEXT_TICKET, end);
  }

  /** Blocks an exiting main thread until the helper thread has delivered the last reports. */
  awaitExit(milliseconds: number): void {
    Atomics.wait(this.#cells, MAY_EXIT, 0, milliseconds);
  }

  allowExit(): void {
    Atomics.store(this.#cells, MAY_EXIT, 1);
    Atomics.notify(this.#cells, MAY_EXIT);
  }
}
