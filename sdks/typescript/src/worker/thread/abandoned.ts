// The attempts whose handlers still occupy slots after their leases have ended, as reported to the node.

import type { Lease } from "./lease.js";
import type { Frame, Session } from "./session.js";

const REPORTED_MAX = 100;

export class AbandonedAttempts {
  readonly #leases = new Set<Lease>();
  /** Increases with each change of the set. */
  #version = 0;

  add(lease: Lease): void {
    this.#leases.add(lease);
    this.#version++;
  }

  delete(lease: Lease): void {
    if (this.#leases.delete(lease)) this.#version++;
  }

  /** Returns the list for the session's next frame, or `undefined` if the session already has the current list. */
  take(session: Session): Frame["abandoned"] {
    const version = this.#leases.size === 0 ? 0 : this.#version;
    if (version === session.abandonedVersion) return undefined;
    session.abandonedVersion = version;
    const attempts = [...this.#leases]
      .slice(0, REPORTED_MAX)
      .map(({ job: { id, fence, tenant, kind }, slots }) => ({ jobId: id, fence, tenant, kind, slots }));
    return { attempts };
  }
}
