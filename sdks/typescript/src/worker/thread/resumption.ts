// The worker's requests to move its leases to a new session.

import type { MessageInitShape } from "@bufbuild/protobuf";
import { SECOND } from "../../core/time.js";
import type { WorkerResumeSchema, WorkerWelcome } from "../../gen/muster/v1/workers_pb.js";
import { RESPONSE_TIME } from "./connection.js";
import type { Lease } from "./lease.js";

/** A dead host must not use up the grace. The timeout doubles whenever it expires, so that a slow node is still reached. */
const FIRST_TIMEOUT = SECOND;

export type Resume = MessageInitShape<typeof WorkerResumeSchema>;

export class Resumption {
  /** A secret, which must not be logged. */
  #token: Uint8Array | undefined;
  #sequence = 0;
  #timeout = FIRST_TIMEOUT;
  /** The leases in the latest hello, until its welcome. */
  #listed: Lease[] = [];

  get hasToken(): boolean {
    return this.#token !== undefined;
  }

  /** How long a node may take to respond to the latest hello. */
  get timeout(): number {
    return this.#listed.length > 0 ? this.#timeout : RESPONSE_TIME;
  }

  timedOut(): void {
    this.#timeout = Math.min(2 * this.#timeout, RESPONSE_TIME);
  }

  /** The `resume` field of the next hello. */
  request(held: Lease[]): Resume | undefined {
    if (!this.#token) return undefined;
    this.#listed = held;
    const leases = held.map(({ job }) => ({ jobId: job.id, fence: job.fence }));
    return { token: this.#token, sequence: ++this.#sequence, leases };
  }

  /** Retains the welcome's token, and returns the leases that its hello listed. */
  welcomed({ resumeToken }: WorkerWelcome): Lease[] {
    if (resumeToken.length > 0) this.#token ??= new Uint8Array(resumeToken);
    this.#timeout = FIRST_TIMEOUT;
    return this.#listed.splice(0);
  }
}
