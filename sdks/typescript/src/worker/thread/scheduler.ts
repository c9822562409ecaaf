// Decides when and in which process each job starts, and counts the occupied slots.

import { now } from "../../core/time.js";
import { Isolation, type LeasedJob } from "../../gen/muster/v1/workers_pb.js";
import type { Outcome, StopReason } from "../messages.js";
import { AbandonedAttempts } from "./abandoned.js";
import type { Lease } from "./lease.js";
import type { HandlerProcess, Processes } from "./process.js";

export const UNSTARTED: Outcome = { type: "unstarted" };

export interface SchedulerOwner {
  report(lease: Lease, outcome: Outcome): void;
  /** Calls ConfirmStart for a suspect. */
  confirm(lease: Lease): void;
  /** Whether the lease is lost, or the cluster has acknowledged its report. */
  isSettled(lease: Lease): boolean;
  hasUnacknowledgedReports(): boolean;
}

interface Placement {
  readonly lease: Lease;
  readonly process: HandlerProcess;
}

export class Scheduler {
  readonly abandoned = new AbandonedAttempts();
  readonly #waiting = new Set<Lease>();
  /** The attempts that occupy slots, by fence and by job id. Their lease may be lost or handed back already. */
  readonly #placed = new Map<bigint, Placement>();
  readonly #placedJobs = new Map<string, Placement>();
  /** The attempts that occupy slots but wait for their process to load or for their confirmation. */
  readonly #starting = new Set<Placement>();
  /** The suspects that must have the worker to themselves, from their arrival until their report is acknowledged. */
  readonly #solitary = new Set<Lease>();
  #placedSlots = 0;
  #waitingSlots = 0;

  constructor(
    private readonly concurrency: number,
    private readonly prefetch: number,
    private readonly processes: Processes,
    private readonly owner: SchedulerOwner,
  ) {}

  /** The slots for which the worker wants jobs now. */
  get freeSlots(): number {
    const { shared } = this.processes;
    if (!shared?.ready || shared.blocked || this.#solitary.size > 0) return 0;
    return this.concurrency + this.prefetch - this.#placedSlots - this.#waitingSlots;
  }

  occupiesSlots(fence: bigint): boolean {
    return this.#placed.has(fence);
  }

  add(lease: Lease): void {
    this.#waiting.add(lease);
    this.#waitingSlots += lease.slots;
    if (this.#needsWholeWorker(lease.job)) this.#solitary.add(lease);
  }

  /** Removes a job that has not been sent to a process. Returns false if it has been sent. */
  withdraw(lease: Lease): boolean {
    if (lease.ticket !== undefined) return false;
    const placement = this.#placed.get(lease.job.fence);
    if (placement) this.#release(placement);
    else if (this.#waiting.delete(lease)) this.#waitingSlots -= lease.slots;
    return true;
  }

  /** Asks a handler to stop. After a lost lease, its grace period starts. */
  signal(lease: Lease, reason: StopReason): void {
    const process = this.#placed.get(lease.job.fence)?.process;
    process?.send({ type: "stop", fence: lease.job.fence, reason });
    if (reason !== "leaseLost" || !process || process.abandoned.has(lease)) return;
    process.abandoned.set(lease, now());
    this.abandoned.add(lease);
  }

  /** Frees the slots of an attempt whose handler is no longer running. */
  end(fence: bigint, outcome: Outcome): void {
    const placement = this.#placed.get(fence);
    if (!placement) return;
    this.#release(placement);
    this.owner.report(placement.lease, outcome);
  }

  /** Hands back the jobs that wait for a slot or for their process to load, before their timeouts run out here. */
  tick(): void {
    const time = now();
    // An unconfirmed suspect is not charged for a timeout. A job whose own handler is stuck is charged, so that it ends.
    const isOverdue = ({ startBy, job }: Lease): boolean => time > startBy && !job.suspect && !this.#isStuck(job.id);
    for (const lease of this.#waiting) if (isOverdue(lease)) this.#handBack(lease);
    for (const { lease } of this.#starting) if (isOverdue(lease)) this.#handBack(lease);
  }

  /** Starts as many jobs as possible. */
  start(): void {
    for (const lease of this.#solitary) {
      const process = this.#placed.get(lease.job.fence)?.process;
      if (process ? process.stuck.has(lease) : this.owner.isSettled(lease)) this.#solitary.delete(lease);
    }
    const { shared } = this.processes;
    if (shared?.blocked) {
      for (const lease of this.#waiting) this.#handBack(lease);
      for (const { lease } of this.#starting) this.#handBack(lease);
      return;
    }
    if (this.#solitary.size > 0) this.#placeSolitary();
    else this.#placeInOrder();
    for (const placement of this.#starting) this.#continueStart(placement);
    shared?.flush();
  }

  #needsWholeWorker({ isolation }: LeasedJob): boolean {
    return isolation !== Isolation.UNSPECIFIED && !(isolation === Isolation.PROCESS && this.processes.canIsolate);
  }

  /** Whether an attempt of this job has outlasted its grace period. */
  #isStuck(jobId: string): boolean {
    const placement = this.#placedJobs.get(jobId);
    return placement?.process.stuck.has(placement.lease) ?? false;
  }

  /** A job whose earlier attempt still runs here is passed over. */
  #placeInOrder(): void {
    for (const lease of this.#waiting) {
      if (this.#placedJobs.has(lease.job.id)) continue;
      if (this.#placedSlots > 0 && this.#placedSlots + lease.slots > this.concurrency) break;
      // The worker has found that it cannot isolate jobs since this one arrived.
      if (this.#needsWholeWorker(lease.job)) this.#handBack(lease);
      else this.#place(lease);
    }
  }

  /** Stuck handlers may never return, so a suspect does not wait for them. */
  #placeSolitary(): void {
    for (const lease of this.#waiting) {
      if (!this.#solitary.has(lease) || this.#isStuck(lease.job.id)) this.#handBack(lease);
    }
    for (const { lease, process } of this.#placed.values()) if (!process.stuck.has(lease)) return;
    const [next] = this.#waiting;
    // If the suspect kills the worker, the jobs whose reports are lost are charged with a crash.
    if (next && !this.owner.hasUnacknowledgedReports()) this.#place(next);
  }

  #place(lease: Lease): void {
    const { job, slots } = lease;
    const process = this.processes.assign(job);
    if (!process) return;
    const placement = { lease, process };
    this.#waiting.delete(lease);
    this.#waitingSlots -= slots;
    this.#placed.set(job.fence, placement);
    this.#placedJobs.set(job.id, placement);
    this.#placedSlots += slots;
    process.attempts.add(lease);
    if (job.suspect || process !== this.processes.shared) this.#starting.add(placement);
    else process.dispatch(lease);
  }

  #continueStart(placement: Placement): void {
    const { lease, process } = placement;
    if (process.blocked) return this.#handBack(lease);
    if (!process.ready || lease.confirmation === "pending") return;
    if (lease.job.suspect && !lease.confirmation) {
      lease.confirmation = "pending";
      return this.owner.confirm(lease);
    }
    this.#starting.delete(placement);
    process.dispatch(lease);
    process.flush();
  }

  #handBack(lease: Lease): void {
    this.withdraw(lease);
    this.owner.report(lease, UNSTARTED);
  }

  #release(placement: Placement): void {
    const { lease, process } = placement;
    this.#placed.delete(lease.job.fence);
    this.#placedJobs.delete(lease.job.id);
    this.#placedSlots -= lease.slots;
    this.#starting.delete(placement);
    this.abandoned.delete(lease);
    process.remove(lease);
  }
}
