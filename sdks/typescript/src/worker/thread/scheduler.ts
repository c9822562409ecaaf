// Decides when and in which process each job starts, and counts the occupied slots.

import { now } from "../../core/time.js";
import { Isolation, type LeasedJob } from "../../gen/muster/v1/workers_pb.js";
import type { StopReason } from "../messages.js";
import { AbandonedAttempts } from "./abandoned.js";
import type { Lease } from "./lease.js";
import { Prefetch } from "./prefetch.js";
import type { Processes } from "./process.js";
import { type AttemptEvent, holdsLease } from "./states.js";

export interface SchedulerOwner {
  handle(lease: Lease, event: AttemptEvent): void;
  readonly hasUnacknowledgedReports: boolean;
}

export class Scheduler {
  readonly abandoned = new AbandonedAttempts();
  /** The attempts that have no process yet, in order of arrival. */
  readonly #queue = new Set<Lease>();
  /** The attempts that have a process, by job id. Their lease may be lost or handed back already. */
  readonly #placed = new Map<string, Lease>();
  /** The placed attempts that wait for their process to load or for their confirmation. */
  readonly #starting = new Set<Lease>();
  /** The suspects that must have the worker to themselves, from their arrival until their report is acknowledged. */
  readonly #solitary = new Set<Lease>();
  readonly #prefetch: Prefetch;
  #placedSlots = 0;
  #queuedSlots = 0;

  constructor(
    private readonly concurrency: number,
    prefetch: number,
    private readonly processes: Processes,
    private readonly owner: SchedulerOwner,
  ) {
    this.#prefetch = new Prefetch(prefetch);
  }

  /** The slots for which the worker wants jobs now. */
  get freeSlots(): number {
    const { shared } = this.processes;
    if (!shared?.ready || shared.blocked || this.#solitary.size > 0) return 0;
    return this.concurrency + this.#prefetch.slots - this.#placedSlots - this.#queuedSlots;
  }

  add(lease: Lease): void {
    this.#prefetch.onArrival(lease.job);
    this.#queue.add(lease);
    this.#queuedSlots += lease.slots;
    if (this.#needsWholeWorker(lease.job)) this.#solitary.add(lease);
  }

  /** Starts a suspect whose ConfirmStart call has succeeded. */
  confirmed(lease: Lease): void {
    if (lease.process?.blocked || this.processes.shared?.blocked) this.#handBack(lease);
    else this.#startNow(lease);
  }

  /** Asks a handler to stop. After a lost lease, its grace period starts. */
  signal(lease: Lease, reason: StopReason): void {
    const { process } = lease;
    process?.send({ type: "stop", fence: lease.job.fence, reason });
    if (reason !== "leaseLost" || !process) return;
    process.abandoned.set(lease, now());
    this.abandoned.add(lease);
  }

  /** Frees the slots of an attempt whose handler is not running. */
  release(lease: Lease): void {
    if (this.#queue.delete(lease)) this.#queuedSlots -= lease.slots;
    if (!lease.process) return;
    this.#placed.delete(lease.job.id);
    this.#placedSlots -= lease.slots;
    this.#starting.delete(lease);
    this.abandoned.delete(lease);
    lease.process.remove(lease);
    lease.process = undefined;
  }

  /** Hands back the jobs that wait for a slot or for their process to load, before their timeouts run out here. */
  tick(): void {
    const time = now();
    // An unconfirmed suspect is not charged for a timeout. A job whose own handler is stuck is charged, so that it ends.
    const isOverdue = ({ startBy, job }: Lease): boolean => time > startBy && !job.suspect && !this.#isStuck(job.id);
    for (const lease of this.#queue) {
      if (isOverdue(lease) || (time > lease.placeBy && !this.#isStuck(lease.job.id))) this.#handBack(lease);
    }
    for (const lease of this.#starting) if (isOverdue(lease)) this.#handBack(lease);
  }

  /** Starts as many jobs as possible. */
  start(): void {
    for (const lease of this.#solitary) {
      const { process } = lease;
      if (process ? process.stuck.has(lease) : !holdsLease(lease.state)) this.#solitary.delete(lease);
    }
    const { shared } = this.processes;
    if (shared?.blocked) {
      for (const lease of this.#queue) this.#handBack(lease);
      for (const lease of this.#starting) this.#handBack(lease);
      return;
    }
    if (this.#solitary.size > 0) this.#placeSolitary();
    else this.#placeInOrder();
    for (const lease of this.#starting) this.#continueStart(lease);
    shared?.flush();
  }

  #needsWholeWorker({ isolation }: LeasedJob): boolean {
    return isolation !== Isolation.UNSPECIFIED && !(isolation === Isolation.PROCESS && this.processes.canIsolate);
  }

  /** Whether an attempt of this job has outlasted its grace period. */
  #isStuck(jobId: string): boolean {
    const lease = this.#placed.get(jobId);
    return lease?.process?.stuck.has(lease) ?? false;
  }

  /** A job whose earlier attempt still runs here is passed over. */
  #placeInOrder(): void {
    for (const lease of this.#queue) {
      if (this.#placed.has(lease.job.id)) continue;
      if (this.#placedSlots > 0 && this.#placedSlots + lease.slots > this.concurrency) break;
      // The worker has found that it cannot isolate jobs since this one arrived.
      if (this.#needsWholeWorker(lease.job)) this.#handBack(lease);
      else this.#place(lease);
    }
  }

  /** Stuck handlers may never return, so a suspect does not wait for them. */
  #placeSolitary(): void {
    for (const lease of this.#queue) {
      if (!this.#solitary.has(lease) || this.#isStuck(lease.job.id)) this.#handBack(lease);
    }
    for (const jobId of this.#placed.keys()) if (!this.#isStuck(jobId)) return;
    const [next] = this.#queue;
    // If the suspect kills the worker, the jobs whose reports are lost are charged with a crash.
    if (next && !this.owner.hasUnacknowledgedReports) this.#place(next);
  }

  #place(lease: Lease): void {
    const { job, slots } = lease;
    const process = this.processes.assign(job);
    if (!process) return;
    lease.process = process;
    this.#queue.delete(lease);
    this.#queuedSlots -= slots;
    this.#placed.set(job.id, lease);
    this.#placedSlots += slots;
    process.attempts.add(lease);
    process.slots += slots;
    process.slotsElsewhere = this.#placedSlots - process.slots;
    if (job.suspect || process !== this.processes.shared) this.#starting.add(lease);
    else this.owner.handle(lease, "start");
  }

  #continueStart(lease: Lease): void {
    if (lease.process?.blocked) return this.#handBack(lease);
    if (!lease.process?.ready) return;
    if (lease.job.suspect) this.owner.handle(lease, "confirm");
    else this.#startNow(lease);
  }

  #startNow(lease: Lease): void {
    this.#starting.delete(lease);
    this.owner.handle(lease, "start");
    lease.process?.flush();
  }

  #handBack(lease: Lease): void {
    this.owner.handle(lease, "stop");
  }
}
