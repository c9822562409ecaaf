// The session's view of a process that runs handlers: its attempts, and whether its event loop responds.

import { now, SECOND } from "../../core/time.js";
import type { LeasedJob } from "../../gen/muster/v1/workers_pb.js";
import { nextTicket } from "../gate.js";
import type { ToHandlers } from "../messages.js";
import { type Start, toStart } from "../start.js";
import type { Lease } from "./lease.js";

const PING_INTERVAL = 200;
/** A process counts as blocked after a silence of half the shortest timeout of its attempts, within these bounds. */
const SILENCE_MIN = 500;
const SILENCE_MAX = 2 * SECOND;
/** A crash report is sent a tenth of the timeout before the deadline, but at most this early. */
const REPORT_TIME_MAX = SECOND;
const NAMES_MAX = 10;

/** The processes of a worker: only the application's own, or the children of a supervisor. */
export interface Processes {
  /** The process that runs ordinary jobs, unless it is being replaced. */
  readonly shared: HandlerProcess | undefined;
  /** Whether a suspect can have a process of its own. */
  readonly canIsolate: boolean;
  /** The process for a job that has a slot, or `undefined` if the job must wait. The process may still be loading. */
  assign(job: LeasedJob): HandlerProcess | undefined;
  /** Checks the processes' health and acts on it. `elapsed` is the time since the previous call. */
  tick(elapsed: number): void;
  /** Delivers a log line, a node's address or the worker's result to the application. */
  post(message: Extract<ToHandlers, { type: "log" | "node" | "done" }>): void;
}

export class HandlerProcess {
  /** The leases that occupy slots in this process. */
  readonly attempts = new Set<Lease>();
  /** The attempts whose lease is over although their handler has not returned, with the time of that loss. */
  readonly abandoned = new Map<Lease, number>();
  /** The abandoned attempts that have outlasted the grace period. */
  readonly stuck = new Set<Lease>();
  /** Whether the application has loaded. */
  ready = false;
  blocked = false;
  /** Milliseconds for which a ping has been unanswered. */
  silence = 0;
  /** The number of jobs that were sent to the process. */
  jobs = 0;
  /** The slots that its attempts occupy, and those of other processes when it last received a job. */
  slots = 0;
  slotsElsewhere = 0;
  /** The number of provisional suspensions whose handlers may still be running in the process. */
  watched = 0;
  readonly #unsent: Start[] = [];
  #ticket = 0;
  #pinged = false;
  #sincePing = 0;

  constructor(readonly send: (message: ToHandlers) => void) {}

  /** Whether an attempt will time out before the blocked event loop can be waited for any longer. */
  get isOutOfTime(): boolean {
    if (!this.blocked) return false;
    const time = now();
    return [...this.attempts].some(
      (lease) =>
        lease.ticket !== undefined &&
        !this.abandoned.has(lease) &&
        time >= lease.deadline - Math.min(lease.timeout / 10, REPORT_TIME_MAX),
    );
  }

  /** Names the stuck attempts. */
  describeStuck(): string {
    const names = [...this.stuck].slice(0, NAMES_MAX).map(({ job }) => `${job.id} (${job.kind})`);
    const more = this.stuck.size > NAMES_MAX ? ` and ${this.stuck.size - NAMES_MAX} more` : "";
    return `Handlers did not stop after their jobs timed out or lost their leases: ${names.join(", ")}${more}`;
  }

  /** Queues a job for the next `flush`. */
  dispatch(lease: Lease): void {
    lease.ticket = this.#ticket;
    this.#unsent.push(toStart(lease.job, lease.timeout, lease.deadline, this.#ticket));
    this.#ticket = nextTicket(this.#ticket);
    this.jobs++;
  }

  flush(): void {
    if (this.#unsent.length > 0)
      this.send({ type: "start", jobs: this.#unsent.splice(0), slotsElsewhere: this.slotsElsewhere });
  }

  remove(lease: Lease): void {
    if (this.attempts.delete(lease)) this.slots -= lease.slots;
    if (this.abandoned.delete(lease)) this.stuck.delete(lease);
  }

  responded(): void {
    this.#pinged = this.blocked = false;
    this.silence = this.#sincePing = 0;
  }

  tick(elapsed: number, grace: number, detectsBlocking: boolean): void {
    for (const [lease, since] of this.abandoned) if (now() - since >= grace) this.stuck.add(lease);
    if (this.#pinged) {
      this.silence += elapsed;
    } else if (this.ready && (this.#sincePing += elapsed) >= PING_INTERVAL) {
      this.#pinged = true;
      this.send({ type: "ping" });
    }
    if (!detectsBlocking || this.blocked || this.silence < SILENCE_MIN) return;
    this.blocked = this.silence >= SILENCE_MAX || [...this.attempts].some((lease) => this.silence >= lease.timeout / 2);
    if (this.blocked) this.send({ type: "recall", end: this.#ticket });
  }
}
