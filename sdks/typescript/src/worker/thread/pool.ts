// The worker's attempts: turns messages into events of their state machine, and performs its effects.

import { type Duration, durationMs } from "@bufbuild/protobuf/wkt";
import type { JobFailure } from "../../client/info.js";
import { NO_BYTES } from "../../core/text.js";
import { now, SECOND } from "../../core/time.js";
import { JobState } from "../../gen/muster/v1/jobs_pb.js";
import {
  type LeasedJob,
  type NodeFrame,
  type ReportAck,
  ReportAck_Result,
  StopAttempt_Reason,
} from "../../gen/muster/v1/workers_pb.js";
import { precedes } from "../gate.js";
import type { Amendment, Note, Outcome, StopReason, ThreadConfig, WorkerStats } from "../messages.js";
import type { Lease } from "./lease.js";
import { Notes, type WireNote } from "./notes.js";
import { placeBy } from "./prefetch.js";
import type { HandlerProcess, Processes } from "./process.js";
import { toReport } from "./report.js";
import { Resender } from "./resend.js";
import { Scheduler, type SchedulerOwner } from "./scheduler.js";
import type { Frame, Session } from "./session.js";
import { Suspensions } from "./suspensions.js";
import { type AttemptEffect, type AttemptEvent, attemptTransition, holdsLease, isUnstarted } from "./states.js";

/** A node accepts frames of up to 20 MiB. A larger one would end the session and then be sent again. */
const REPORT_BYTES_MAX = 8 << 20;
/** A proxy may end a stream after 1 MiB, so each stream must get some reports acknowledged before it sends more. */
const FIRST_BYTES_MAX = 512 << 10;
const REPORTS_MAX = 10_000;
const NOTE_BYTES_MAX = 2 << 20;
const NOTE_INTERVAL = SECOND;
const UNSTARTED: Outcome = { type: "unstarted" };

/** Decoded bytes are views of their whole frame, which a message to the main thread would copy for each job. */
function detachBytes(job: LeasedJob): void {
  const copy = (bytes: Uint8Array): Uint8Array => (bytes.length === 0 ? NO_BYTES : new Uint8Array(bytes));
  job.checkpoint = copy(job.checkpoint);
  for (const payload of [job.payload, job.event?.payload]) if (payload) payload.data = copy(payload.data);
  for (const item of [...job.steps, ...job.parents]) item.result = copy(item.result);
}

function timeLimit(timeLeft: Duration | undefined): Pick<Lease, "timeout" | "deadline"> {
  const timeout = timeLeft ? durationMs(timeLeft) : Infinity;
  return { timeout, deadline: now() + timeout };
}

export class Pool implements SchedulerOwner {
  readonly scheduler: Scheduler;
  readonly suspensions = new Suspensions();
  readonly stats: WorkerStats = {
    succeeded: 0,
    failed: 0,
    suspended: 0,
    continued: 0,
    snoozed: 0,
    throttled: 0,
    cancelled: 0,
    preempted: 0,
    leasesLost: 0,
    reconnects: 0,
  };
  /** The attempts that are not `done`, by fence. */
  readonly #attempts = new Map<bigint, Lease>();
  /** The newest lease that the worker holds for each job id. */
  readonly #newest = new Map<string, Lease>();
  readonly #unsentReports = new Set<Lease>();
  readonly #unsentNotes = new Set<Lease>();
  readonly resender = new Resender(this.#unsentNotes);
  /** The leases whose notes go out in the current round. Later notes wait for the next round, so no job starves. */
  #round: Lease[] = [];
  #roundAt = -Infinity;
  /** The bytes that the stream may send until its first acknowledgement. They count from its first report. */
  #allowance: number | undefined;
  #held = 0;
  #unacknowledged = 0;
  #accepting = true;

  /** `confirm` calls ConfirmStart for a suspect, and then one of `confirmed`, `lose` and `stop`. */
  constructor(
    config: ThreadConfig,
    private readonly processes: Processes,
    private readonly confirm: (lease: Lease) => void,
  ) {
    this.scheduler = new Scheduler(config.concurrency, config.prefetch, processes, this);
  }

  get hasUnacknowledgedReports(): boolean {
    return this.#unacknowledged > 0;
  }

  /** Every lease has a report. */
  get isIdle(): boolean {
    return this.#held === this.#unacknowledged;
  }

  /** Every report is acknowledged, and there are no other leases. */
  get isEmpty(): boolean {
    return this.#held === 0;
  }

  receive(session: Session, frame: NodeFrame): void {
    if (frame.acks.length > 0) this.#allowance = Infinity;
    for (const ack of frame.acks) this.#acknowledge(ack);
    for (const job of frame.jobs) this.#arrive(session, job);
    for (const { fence, reason } of frame.stops) {
      const lease = this.#attempts.get(fence);
      if (lease && reason === StopAttempt_Reason.CANCEL) this.stop(lease, "cancel");
      if (lease && reason === StopAttempt_Reason.LEASE_LOST) this.lose(lease);
    }
  }

  /** Applies an event, and returns whether it had an effect. `outcome` is used if the event causes a report. */
  handle(lease: Lease, event: AttemptEvent, outcome: Outcome = UNSTARTED): boolean {
    const { next, effects } = attemptTransition(lease.state, event);
    lease.state = next;
    if (next === "done") this.#attempts.delete(lease.job.fence);
    for (const effect of effects) this.#perform(lease, effect, outcome);
    return effects.length > 0;
  }

  confirmed(lease: Lease, timeLeft: Duration | undefined): void {
    Object.assign(lease, timeLimit(timeLeft));
    this.scheduler.confirmed(lease);
  }

  end(attempts: [bigint, Outcome][]): void {
    for (const [fence, outcome] of attempts) {
      const lease = this.#attempts.get(fence);
      if (!lease) continue;
      const watchFor = outcome.type === "suspended" ? outcome.recheck?.watchFor : undefined;
      if (watchFor !== undefined && lease.process && !lease.amendment)
        this.suspensions.watch(lease.job, lease.process, watchFor);
      this.handle(lease, "finish", outcome);
    }
  }

  amend(amendment: Amendment): void {
    const lease = this.#attempts.get(amendment.fence);
    if (lease) lease.amendment = amendment;
    this.suspensions.forget(amendment.jobId, amendment.fence);
    if (!lease) this.suspensions.amend(amendment);
  }

  /** Hands back the jobs that a blocked process had not started. */
  recalled(process: HandlerProcess, first: number, end: number): void {
    for (const lease of process.attempts) {
      const { ticket } = lease;
      if (ticket !== undefined && !precedes(ticket, first) && precedes(ticket, end)) this.handle(lease, "finish");
    }
  }

  /** Reports the attempts that may have started in a process as crashed. They occupy their slots until `vacate`. */
  crash(process: HandlerProcess, error: JobFailure): void {
    for (const lease of process.attempts) {
      if (lease.state === "running")
        this.handle(lease, "give_up", { type: "failed", error, permanent: false, crashed: true });
    }
  }

  /** Frees the slots of a process that is gone, and hands back its jobs that have no report. */
  vacate(process: HandlerProcess): void {
    this.suspensions.forgetProcess(process);
    for (const lease of process.attempts) this.handle(lease, "finish");
  }

  note(fence: bigint, note: Note): void {
    const lease = this.#attempts.get(fence);
    if (lease?.state !== "running") return;
    (lease.notes ??= new Notes()).add(note);
    this.#unsentNotes.add(lease);
  }

  /** The leases that are neither lost nor acknowledged. */
  held(): Lease[] {
    return [...this.#attempts.values()].filter(({ state }) => holdsLease(state));
  }

  /** Queues all unacknowledged reports and notes again, for a new stream. */
  resend(): void {
    this.#allowance = this.#unacknowledged > 0 ? undefined : Infinity;
    const held = this.held();
    for (const lease of held) if (lease.report) this.#unsentReports.add(lease);
    this.resender.resend(held);
  }

  /** Stops the attempts of a session whose leases have expired. */
  expire(session: Session): void {
    for (const lease of this.#attempts.values()) if (lease.session === session) this.lose(lease);
  }

  move(from: Session, to: Session): void {
    for (const lease of this.held()) if (lease.session === from) lease.session = to;
    to.leases += from.leases;
    from.leases = 0;
  }

  /**
   * Hands back the resumed leases that the worker has given up since it listed them. These reports are sent only once,
   * because a later hello hands the leases back by omitting them.
   */
  handBackLost(listed: Lease[]): void {
    for (const lease of listed) {
      if (holdsLease(lease.state) || lease.report) continue;
      lease.report = toReport(UNSTARTED, undefined);
      this.#unsentReports.add(lease);
    }
  }

  /** Hands back unstarted jobs, including jobs that arrive from now on. */
  stopAccepting(): void {
    if (this.#accepting) {
      for (const process of new Set(this.held().map((lease) => lease.process))) process?.send({ type: "drain" });
    }
    this.#accepting = false;
    for (const lease of this.#attempts.values()) if (isUnstarted(lease.state)) this.stop(lease, "shutdown");
  }

  signalAll(): void {
    for (const lease of this.#attempts.values()) this.stop(lease, "shutdown");
  }

  /** Hands back all jobs without waiting for their handlers. */
  preemptAll(): void {
    this.signalAll();
    for (const lease of this.#attempts.values()) this.handle(lease, "give_up");
  }

  /** The reports and notes for the next frame. */
  take(): Required<Pick<Frame, "reports" | "notes">> {
    const reports = [];
    const notes: WireNote[] = [];
    const takeNote = (lease: Lease): void => {
      if (!lease.notes || !this.#unsentNotes.delete(lease)) return;
      const { id: jobId, fence } = lease.job;
      const isDiverted = this.resender.diverted.has(lease);
      notes.push(isDiverted ? lease.notes.heartbeat(jobId, fence) : lease.notes.take(jobId, fence));
    };
    let bytes = 0;
    for (const lease of this.#unsentReports) {
      const size = (lease.report?.bytes ?? 0) + (lease.notes?.bytes ?? 0);
      bytes += size;
      if (reports.length > 0 && (bytes > REPORT_BYTES_MAX || reports.length === REPORTS_MAX)) break;
      if (size > (this.#allowance ?? Infinity)) return { reports, notes };
      this.#allowance = (this.#allowance ?? FIRST_BYTES_MAX) - size;
      this.#unsentReports.delete(lease);
      reports.push({ jobId: lease.job.id, fence: lease.job.fence, outcome: lease.report?.outcome });
      takeNote(lease);
    }
    if (this.#round.length === 0 && this.#unsentNotes.size > 0 && now() - this.#roundAt >= NOTE_INTERVAL) {
      this.#round = [...this.#unsentNotes].toReversed();
      this.#roundAt = now();
    }
    const noteBytesMax = Math.min(NOTE_BYTES_MAX, this.#allowance ?? Infinity);
    let noteBytes = 0;
    for (let lease; noteBytes < noteBytesMax && (lease = this.#round.pop());) {
      if (this.#unsentNotes.has(lease)) noteBytes += lease.notes?.bytes ?? 0;
      takeNote(lease);
    }
    if (this.#allowance !== undefined) this.#allowance -= noteBytes;
    return { reports, notes };
  }

  #arrive(session: Session, job: LeasedJob): void {
    const slots = Math.max(1, job.slots);
    session.credits -= slots;
    const earlier = this.#newest.get(job.id);
    if (this.#attempts.has(job.fence) || (earlier && earlier.job.fence >= job.fence)) return;
    // A job has one lease at a time, so the new one proves that the earlier one is over.
    if (earlier) this.lose(earlier);
    this.suspensions.forget(job.id, job.fence);
    detachBytes(job);
    const { timeout, deadline } = timeLimit(job.timeLeft);
    const startBy = now() + Math.min(timeout, job.heartbeatTimeout ? durationMs(job.heartbeatTimeout) : Infinity) / 2;
    const lease: Lease = { state: "waiting", job, session, slots, timeout, deadline, startBy, placeBy: placeBy(job) };
    this.#attempts.set(job.fence, lease);
    this.#newest.set(job.id, lease);
    this.scheduler.add(lease);
    this.#held++;
    session.leases++;
    // The hello of the session's successor may not list this lease.
    const isLate = session.resumable && session.state !== "active";
    if (!this.#accepting || isLate) this.stop(lease, "shutdown");
  }

  stop(lease: Lease, reason: StopReason): void {
    if (lease.stop === reason || lease.stop === "cancel") return;
    lease.stop = reason;
    this.handle(lease, "stop");
  }

  /** The attempt must stop and is not reported. A report that exists already waits for its acknowledgement. */
  lose(lease: Lease): void {
    if (!this.handle(lease, "lose")) return;
    const { id, kind } = lease.job;
    this.stats.leasesLost++;
    const detail = lease.state === "done" ? " before its handler started" : "; its handler is being stopped";
    this.#warn(`Job ${id} (${kind}) lost its lease${detail}`);
  }

  #perform(lease: Lease, effect: AttemptEffect, outcome: Outcome): void {
    switch (effect) {
      case "confirm_start":
        return this.confirm(lease);
      case "run_handler":
        return lease.process?.dispatch(lease);
      case "signal_handler":
        return this.scheduler.signal(lease, lease.stop ?? "shutdown");
      case "abandon_handler": {
        // A handler whose job is handed back at the end of a shutdown does not count as stuck.
        const handedBack = lease.state === "abandoning" && outcome.type === "unstarted";
        return this.scheduler.signal(lease, handedBack ? "shutdown" : "leaseLost");
      }
      case "free_slots":
        return this.scheduler.release(lease);
      case "report":
        // The notes must be stored before the report, which may overtake their call.
        this.resender.endDiversion(lease, false);
        lease.report = toReport(outcome, lease.stop);
        this.#unsentReports.add(lease);
        this.#unacknowledged++;
        return;
      case "end_lease":
        return this.#endLease(lease);
    }
  }

  #acknowledge({ fence, result, state }: ReportAck): void {
    const lease = this.#attempts.get(fence);
    if (!lease?.report || !this.handle(lease, "acknowledge")) return;
    const { outcome } = lease.report;
    const { id, kind } = lease.job;
    if (lease.amendment) this.suspensions.amend(lease.amendment);
    if (result === ReportAck_Result.LEASE_LOST) {
      this.stats.leasesLost++;
      if (outcome.case !== "preempted")
        this.#warn(`Job ${id} (${kind}) finished after its lease was lost; its outcome was discarded`);
    } else if (
      outcome.case === "succeeded" &&
      outcome.value.children?.length &&
      state !== JobState.SUCCEEDED &&
      state !== JobState.UNSPECIFIED
    ) {
      this.stats.failed++;
      this.#warn(`Job ${id} (${kind}) failed because the cluster rejected one of its children`);
    } else if (outcome.case) {
      this.stats[outcome.case]++;
    }
  }

  #endLease(lease: Lease): void {
    this.#held--;
    if (lease.report) this.#unacknowledged--;
    if (this.#newest.get(lease.job.id) === lease) this.#newest.delete(lease.job.id);
    this.#unsentReports.delete(lease);
    this.#unsentNotes.delete(lease);
    this.resender.diverted.delete(lease);
    lease.session.leases--;
  }

  #warn(message: string): void {
    this.processes.post({ type: "log", level: "warn", message });
  }
}
