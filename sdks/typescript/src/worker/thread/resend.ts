// Notes are not acknowledged, and a proxy may end every stream after 1 MiB. If each new stream carried all notes again,
// each would end in the same way, so the excess is resent in Heartbeat calls.

import type { Lease } from "./lease.js";
import type { Session } from "./session.js";

const STREAM_BYTES_MAX = 256 << 10;
const CALLS_MAX = 64;

export class Resender {
  /** The stream carries only plain heartbeats for these leases, so that newer updates cannot overtake a call. */
  readonly diverted = new Set<Lease>();
  readonly #calling = new Set<Lease>();

  /** `unsent` contains the leases that have a note for the stream. */
  constructor(private readonly unsent: Set<Lease>) {}

  resend(leases: Lease[]): void {
    let allowance = STREAM_BYTES_MAX;
    for (const lease of leases) {
      if (!lease.notes || this.diverted.has(lease)) continue;
      lease.notes.markUnsent();
      this.unsent.add(lease);
      const bytes = lease.report ? 0 : lease.notes.retainedBytes;
      if (bytes <= allowance) allowance -= bytes;
      else this.diverted.add(lease);
    }
  }

  startCalls(session: Session): void {
    for (const lease of this.diverted) {
      if (this.#calling.size === CALLS_MAX) return;
      if (!this.#calling.has(lease)) void this.#call(session, lease);
    }
  }

  /** Returns a lease's notes to the stream. */
  endDiversion(lease: Lease, stored: boolean): void {
    if (!this.diverted.delete(lease)) return;
    if (!stored) lease.notes?.markUnsent();
    this.unsent.add(lease);
  }

  async #call(session: Session, lease: Lease): Promise<void> {
    if (!lease.notes) return;
    const { id, fence, tenant } = lease.job;
    this.#calling.add(lease);
    this.endDiversion(lease, await session.sendNote(lease.notes.take(id, fence), tenant));
    this.#calling.delete(lease);
    session.wake();
  }
}
