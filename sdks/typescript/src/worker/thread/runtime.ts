// Opens one session after another, and runs the shutdown.

import type { ErrorDetails } from "../../core/errors.js";
import { backoff, now, pause, SECOND } from "../../core/time.js";
import type { NodeFrame, WorkerWelcome } from "../../gen/muster/v1/workers_pb.js";
import type { Failure } from "../../net/failure.js";
import { Nodes, type Status } from "../../net/nodes.js";
import type { FromHandlers, ThreadConfig } from "../messages.js";
import { probe } from "./connection.js";
import { serveHealth } from "./health.js";
import type { Lease } from "./lease.js";
import { Pool } from "./pool.js";
import type { HandlerProcess, Processes } from "./process.js";
import { Resumption } from "./resumption.js";
import { type Frame, Session, type SessionOwner } from "./session.js";
import { isConnected, type SessionEffect, type SessionEvent, type SessionState, sessionTransition } from "./states.js";

/** The resolution of all timeouts. */
const TICK = 50;
/** A longer gap between ticks means that the whole worker was suspended, which is not the silence of a handler. */
const TICK_GAP_MAX = 500;
/** The time between signalling handlers and handing their jobs back. */
const STOP_GRACE = 500;
/** The time for the last reports and the goodbye. */
const BYE_TIME = 2 * SECOND;
/** The longest backoff between hellos while leases wait to be resumed. */
const RESUME_BACKOFF_MAX = 400;
/** Unresponsive nodes must not delay a survey until the leases have expired. */
const SURVEY_TIME_MAX = SECOND;
const WARNING_INTERVAL = 10 * SECOND;

/** `draining`: running jobs may finish. `stopping`: handlers are signalled. `leaving`: every job is reported. */
type Phase = "working" | "draining" | "stopping" | "leaving" | "done";

export class Runtime implements SessionOwner {
  readonly pool: Pool;
  readonly #nodes: Nodes;
  readonly #resumption = new Resumption();
  readonly #timer = setInterval(() => this.#tick(), TICK);
  readonly #closeHealth: (() => void) | undefined;
  /** The sessions that are not `closed`. At most one is `opening` or `active`. */
  readonly #sessions = new Set<Session>();
  /** The session that last carried reports. */
  #reporter: Session | undefined;
  /** The nodes that responded to their latest survey since the last welcome. Hellos go to these nodes. */
  #responsive = new Set<string>();
  #phase: Phase = "working";
  #phaseEnds = Infinity;
  #drained = false;
  #connected = false;
  #failures = 0;
  #connectAt = 0;
  #warnedAt = -Infinity;
  #tickedAt = now();
  #wasBlocked = false;
  #failure: string | undefined;

  constructor(
    private readonly config: ThreadConfig,
    private readonly processes: Processes,
  ) {
    this.pool = new Pool(config, processes, (lease) => void this.#confirm(lease));
    this.#nodes = new Nodes(
      config.settings,
      (address) => probe(address, config.settings),
      (address) => processes.post({ type: "node", address }),
    );
    const checks = { "/live": () => this.#whyNotLive(), "/ready": () => this.#whyNotReady() };
    this.#closeHealth = config.healthAddress && serveHealth(config.healthAddress, checks, (error) => this.fail(error));
    this.advance();
  }

  /** Whether the worker is not shutting down. */
  get isWorking(): boolean {
    return this.#phase === "working";
  }

  receive(process: HandlerProcess, message: FromHandlers): void {
    switch (message.type) {
      case "note":
        return this.pool.note(message.fence, message.note);
      case "amend":
        this.pool.amend(message.amendment);
        break;
      case "ended":
        this.pool.end(message.attempts);
        break;
      case "exiting":
        this.pool.end(message.attempts);
        this.pool.vacate(process);
        break;
      case "recalled":
        this.pool.recalled(process, message.first, message.end);
        break;
      case "pong":
        process.responded();
        break;
      case "shutdown":
        this.shutdown(message.immediate);
    }
    this.advance();
  }

  /** Shuts down gracefully, and then finishes with this error. */
  fail(failure: string): void {
    this.#failure ??= failure;
    this.shutdown(false);
  }

  log(level: "info" | "warn", message: string): void {
    this.processes.post({ type: "log", level, message });
  }

  handle(session: Session, event: SessionEvent): void {
    const { next, effects } = sessionTransition(session.state, event);
    session.state = next;
    if (next === "closed") this.#sessions.delete(session);
    for (const effect of effects) this.#perform(session, effect);
  }

  welcomed(session: Session, welcome: WorkerWelcome): void {
    this.handle(session, "welcome");
    const listed = this.#resumption.welcomed(welcome);
    if (welcome.resumed) {
      for (const earlier of this.#sessions) if (earlier !== session) this.handle(earlier, "supersede");
      this.pool.handBackLost(listed);
    }
    if (this.#connected) this.pool.stats.reconnects++;
    this.#connected = true;
    this.#responsive = new Set();
    this.#warnedAt = -Infinity;
    this.#nodes.succeeded(session.address);
    void this.#nodes.refresh(session.address);
    this.log("info", `Connected to ${session.address}`);
    this.advance();
  }

  received(session: Session, frame: NodeFrame): void {
    if (!session.resumable && (frame.jobs.length > 0 || frame.acks.length > 0)) this.#failures = 0;
    if (frame.drained && !this.#drained) {
      this.#drained = true;
      this.log("info", "An operator drained this worker; it takes no more jobs");
    }
    this.pool.receive(session, frame);
    if (frame.goElsewhere && (this.isWorking || (session.resumable && session.leases > 0)))
      this.retire(session, "is being drained");
    this.advance();
  }

  retire(session: Session, reason: string): void {
    if (session.state !== "active") return;
    this.log("info", `${session.address} ${reason}; moving to another node`);
    this.handle(session, "retire");
    if (session.resumable) this.#scheduleHello(session);
  }

  failed(session: Session, event: SessionEvent, failure: Failure): void {
    const { state } = session;
    this.handle(session, event);
    if (state === "opening" || state === "active") {
      if (state === "opening" && failure.verdict === "rejected") return this.#finish(failure.details);
      if (state === "opening" && failure.details.reason === "NO_ANSWER") this.#resumption.timedOut();
      this.#nodes.avoid(session.address, failure);
      this.#scheduleHello(session);
      if (now() - this.#warnedAt >= WARNING_INTERVAL) {
        this.#warnedAt = now();
        this.log("warn", `${state === "active" ? "Lost the session" : "Cannot connect"}; retrying. ${failure.message}`);
      }
    }
    this.#tick();
  }

  nextFrame(session: Session, heartbeatDue: boolean): Frame | undefined {
    const reporter = this.#preferred;
    if (session === reporter && session !== this.#reporter) this.#perform(session, "resend");
    if (session === reporter) {
      this.pool.resender.startCalls(session);
      this.pool.suspensions.startCall(session);
    }
    const { reports, notes } = session === reporter ? this.pool.take() : { reports: [], notes: [] };
    const retiring = session.state === "retiring";
    const quiet = retiring || this.#drained || this.#phase !== "working";
    const credits = quiet ? 0 : Math.max(0, this.pool.scheduler.freeSlots - session.credits);
    session.credits += credits;
    const bye = retiring
      ? session.leases === 0 && reports.length === 0
      : this.#phase === "leaving" && this.pool.isEmpty;
    const abandoned = retiring ? undefined : this.pool.scheduler.abandoned.take(session);
    const due =
      heartbeatDue || bye || quiet !== session.saidQuiet || credits > 0 || reports.length > 0 || notes.length > 0;
    return due || abandoned ? { reports, notes, credits, quiet, bye, abandoned } : undefined;
  }

  async hasLeaderWithout(address: string): Promise<boolean> {
    const others = this.#nodes.addresses.filter((other) => other !== address);
    const probes = others.map(async (other) => {
      if (!(await probe(other, this.config.settings)).hasLeader) throw new Error("No leader");
      return true;
    });
    // Unresponsive nodes must not delay the result until the leases have expired.
    const timeout = new Promise<boolean>((resolve) => setTimeout(resolve, this.config.sessionTtl / 4, false));
    return Promise.race([Promise.any(probes).catch(() => false), timeout]);
  }

  async isLeaderless(): Promise<boolean> {
    const responsive = this.#responsive;
    const statuses: Status[] = [];
    const probes = this.#nodes.addresses.map(async (address) => {
      try {
        statuses.push(await probe(address, this.config.settings));
        responsive.add(address);
      } catch {
        responsive.delete(address);
      }
    });
    await Promise.race([Promise.all(probes), pause(Math.min(this.config.sessionTtl / 6, SURVEY_TIME_MAX))]);
    // A node that withholds its status reports no cluster id, and may know a leader.
    return statuses.some(({ clusterId }) => clusterId !== "") && !statuses.some(({ hasLeader }) => hasLeader);
  }

  #perform(session: Session, effect: SessionEffect): void {
    switch (effect) {
      case "resend":
        this.#reporter = session;
        return this.pool.resend();
      case "avoid_node":
        return this.#nodes.avoid(session.address);
      case "close_stream":
        return session.abort();
      case "lose_leases":
        return this.pool.expire(session);
      case "start_grace":
        return session.startGrace();
      case "move_leases": {
        const successor = this.#find("active");
        return successor && this.pool.move(session, successor);
      }
    }
  }

  #scheduleHello({ resumable, createdAt }: Session): void {
    if (resumable && now() - createdAt >= SECOND) this.#failures = 0;
    const isUrgent = resumable || (this.#resumption.hasToken && !this.pool.isEmpty);
    // An urgent backoff starts at the previous hello, so it delays only the successor of a short-lived stream.
    this.#connectAt =
      (isUrgent ? createdAt : now()) + backoff(++this.#failures, isUrgent ? RESUME_BACKOFF_MAX : SECOND);
  }

  #whyNotLive(): string | undefined {
    const { shared } = this.processes;
    if (shared?.stuck.size) return shared.describeStuck();
    // A blocked process that has attempts is dealt with at their timeout, and they may still succeed until then.
    const hopeless = shared?.blocked && shared.attempts.size === 0 && shared.silence >= this.config.stopGrace;
    return hopeless ? "The event loop is blocked" : undefined;
  }

  #whyNotReady(): string | undefined {
    const { shared } = this.processes;
    if (this.#phase !== "working") return "The worker is shutting down";
    if (this.#drained) return "An operator has drained the worker";
    if (!this.#find("active")) return "The worker is not connected to the cluster";
    if (!shared?.ready) return "The handlers' process is starting";
    return shared.blocked ? "The handlers' event loop is blocked" : undefined;
  }

  /** Retries temporary errors for as long as the lease lasts. */
  async #confirm(lease: Lease): Promise<void> {
    for (let failures = 1; lease.state === "confirming" && this.#phase !== "done"; failures++) {
      try {
        const session = this.#preferred;
        if (session) {
          this.pool.confirmed(lease, await session.confirmStart(lease.job));
          return this.advance();
        }
      } catch (error) {
        const { verdict, details, message } = error as Failure;
        if (verdict === "rejected" && lease.state === "confirming") {
          if (details.reason === "LEASE_LOST") return this.pool.lose(lease);
          this.log("warn", `The start of job ${lease.job.id} cannot be confirmed, so it is handed back. ${message}`);
          return this.pool.stop(lease, "shutdown");
        }
      }
      await pause(backoff(failures, SECOND));
    }
  }

  #checkProcesses(): void {
    const time = now();
    this.processes.tick(Math.min(time - this.#tickedAt, TICK_GAP_MAX));
    this.#tickedAt = time;
    this.pool.scheduler.tick();
    this.pool.suspensions.tick();
    const blocked = this.processes.shared?.blocked ?? false;
    if (blocked && !this.#wasBlocked)
      this.log("warn", "The event loop is blocked; no jobs are taken until it responds");
    this.#wasBlocked = blocked;
  }

  #find(state: SessionState): Session | undefined {
    for (const session of this.#sessions) if (session.state === state) return session;
    return undefined;
  }

  /** The session for reports and calls. A retiring session carries them only until its successor is welcomed. */
  get #preferred(): Session | undefined {
    return this.#find("active") ?? this.#find("retiring");
  }

  #tick(): void {
    if (this.#phase === "done") return;
    this.#checkProcesses();
    const time = now() + TICK;
    for (const session of this.#sessions) session.tick(time);
    const active = this.#find("active");
    if (active) void this.#nodes.refresh(active.address);
    this.advance();
  }

  shutdown(immediate: boolean): void {
    if (this.#phase === "working") {
      this.log("info", "Shutting down; no new jobs are taken");
      this.#enter("draining", this.config.drainTimeout);
    }
    if (immediate && (this.#phase === "draining" || this.#phase === "stopping")) this.#enter("leaving", BYE_TIME);
  }

  #enter(phase: Phase, duration: number): void {
    this.#phase = phase;
    this.#phaseEnds = now() + duration;
    this.pool.stopAccepting();
    if (phase === "stopping") this.pool.signalAll();
    if (phase === "leaving") this.pool.preemptAll();
  }

  /** Starts jobs, moves the shutdown forward, reconnects if necessary, and lets the sessions send. */
  advance(): void {
    if (this.#phase === "done") return;
    this.pool.scheduler.start();
    if (this.isWorking && this.#drained && this.config.stopWhenDrained && this.pool.isIdle)
      this.#enter("draining", this.config.drainTimeout);
    const overdue = now() >= this.#phaseEnds;
    // The rest of the drain period is available for delivering reports, for example through another node.
    const isDone = this.#phase === "stopping" ? this.pool.isIdle : this.pool.isEmpty;
    if (this.#phase === "leaving") {
      if (overdue && !this.pool.isEmpty)
        this.log("warn", "Exiting before the cluster has confirmed every report; those jobs may run again");
      if (overdue || (this.pool.isEmpty && ![...this.#sessions].some(({ state }) => isConnected(state))))
        return this.#finish();
    } else if (isDone && !this.isWorking) {
      this.#enter("leaving", BYE_TIME);
    } else if (overdue) {
      if (this.#phase === "draining") this.#enter("stopping", STOP_GRACE);
      else this.#enter("leaving", BYE_TIME);
    }
    const needsSession = this.#phase === "working" || !this.pool.isEmpty;
    if (needsSession && !this.#find("active") && !this.#find("opening") && now() >= this.#connectAt) {
      const resume = this.#resumption.request(this.pool.held());
      // Surveys end with the last lease, so their results become stale.
      const isSurveying = [...this.#sessions].some(({ leases }) => leases > 0);
      const address = this.#nodes.pick(isSurveying ? this.#responsive : undefined);
      this.#sessions.add(new Session(address, this.config, this, resume, this.#resumption.timeout));
    }
    for (const session of this.#sessions) session.wake();
  }

  #finish(rejection?: ErrorDetails): void {
    this.#phase = "done";
    clearInterval(this.#timer);
    this.#closeHealth?.();
    for (const session of this.#sessions) session.abort();
    this.processes.post({ type: "done", stats: this.pool.stats, rejection, failure: this.#failure });
  }
}
