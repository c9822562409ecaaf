// Opens one session after another, and runs the shutdown.

import type { ErrorDetails } from "../../core/errors.js";
import { backoff, now, SECOND } from "../../core/time.js";
import type { NodeFrame } from "../../gen/muster/v1/workers_pb.js";
import type { Failure } from "../../net/failure.js";
import { Nodes } from "../../net/nodes.js";
import type { FromThread, ThreadConfig, ToThread } from "../messages.js";
import { probe } from "./connection.js";
import { Pool } from "./pool.js";
import { type Frame, Session, type SessionOwner } from "./session.js";

/** The resolution of all timeouts. */
const TICK = 50;
/** The time between signalling handlers and handing their jobs back. */
const STOP_GRACE = 500;
/** The time for the last reports and the goodbye. */
const BYE_TIME = 2 * SECOND;
const WARNING_INTERVAL = 10 * SECOND;

/** `draining`: running jobs may finish. `stopping`: handlers are signalled. `leaving`: every job is reported. */
type Phase = "working" | "draining" | "stopping" | "leaving" | "done";

export class Runtime implements SessionOwner {
  readonly #pool: Pool;
  readonly #nodes: Nodes;
  readonly #timer = setInterval(() => this.#tick(), TICK);
  /** The session that takes new jobs. It may still be opening. */
  #current: Session | undefined;
  /** Sessions on drained nodes, which stay open until their jobs have finished. */
  readonly #retiring = new Set<Session>();
  /** Closed sessions whose leases may still be valid. */
  readonly #expiring = new Set<Session>();
  /** The session that last carried reports. */
  #reporter: Session | undefined;
  #phase: Phase = "working";
  #phaseEnds = Infinity;
  #drained = false;
  #connected = false;
  #failures = 0;
  #connectAt = 0;
  #warnedAt = -Infinity;

  constructor(
    private readonly config: ThreadConfig,
    private readonly post: (message: FromThread) => void,
  ) {
    this.#pool = new Pool(config.concurrency, config.prefetch, post);
    this.#nodes = new Nodes(
      config.settings,
      (address) => probe(address, config.settings),
      (address) => post({ type: "node", address }),
    );
    this.#advance();
  }

  receive(message: ToThread): void {
    if (message.type === "note") return this.#pool.note(message.fence, message.note);
    if (message.type === "ended") this.#pool.end(message.attempts);
    else this.#shutdown(message.immediate);
    this.#advance();
  }

  opened(session: Session): void {
    if (this.#connected) this.#pool.stats.reconnects++;
    this.#connected = true;
    this.#warnedAt = -Infinity;
    this.#nodes.succeeded(session.address);
    void this.#nodes.refresh(session.address);
    this.post({ type: "log", level: "info", message: `Connected to ${session.address}` });
    this.#advance();
  }

  received(session: Session, frame: NodeFrame): void {
    if (frame.jobs.length > 0 || frame.acks.length > 0) this.#failures = 0;
    if (frame.drained && !this.#drained) {
      this.#drained = true;
      this.post({ type: "log", level: "info", message: "An operator drained this worker; it takes no more jobs" });
    }
    this.#pool.receive(session, frame);
    if (frame.goElsewhere && session === this.#current && this.#phase === "working") {
      this.post({ type: "log", level: "info", message: `${session.address} is being drained; moving to another node` });
      this.#nodes.avoid(session.address);
      this.#retiring.add(session);
      this.#current = undefined;
    }
    this.#advance();
  }

  closed(session: Session, failure: Failure): void {
    const wasOpen = session === this.#reporter || this.#retiring.has(session) || session.leases > 0;
    this.#retiring.delete(session);
    this.#expiring.add(session);
    if (session === this.#current) {
      this.#current = undefined;
      if (!wasOpen && failure.verdict === "rejected") return this.#finish(failure.details);
      this.#nodes.avoid(session.address, failure);
      this.#connectAt = now() + backoff(++this.#failures, SECOND);
      if (!session.saidBye && now() - this.#warnedAt >= WARNING_INTERVAL) {
        this.#warnedAt = now();
        this.post({
          type: "log",
          level: "warn",
          message: `${wasOpen ? "Lost the session" : "Cannot connect"}; retrying. ${failure.message}`,
        });
      }
    }
    this.#tick();
  }

  nextFrame(session: Session, heartbeatDue: boolean): Frame | undefined {
    // A retiring session carries the reports only until its successor is open.
    const reporter =
      this.#current?.state === "open" ? this.#current : [...this.#retiring].find((other) => !other.saidBye);
    if (session === reporter && session !== this.#reporter) {
      this.#reporter = session;
      this.#pool.resend();
    }
    const { reports, notes } = session === reporter ? this.#pool.take() : { reports: [], notes: [] };
    const retiring = session !== this.#current;
    const quiet = retiring || this.#drained || this.#phase !== "working";
    const credits = quiet ? 0 : Math.max(0, this.#pool.freeSlots - session.credits);
    session.credits += credits;
    const bye = retiring
      ? session.leases === 0 && reports.length === 0
      : this.#phase === "leaving" && this.#pool.isEmpty;
    const due =
      heartbeatDue || bye || quiet !== session.saidQuiet || credits > 0 || reports.length > 0 || notes.length > 0;
    return due ? { reports, notes, credits, quiet, bye } : undefined;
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

  get #sessions(): Session[] {
    return this.#current ? [this.#current, ...this.#retiring] : [...this.#retiring];
  }

  #tick(): void {
    const time = now() + TICK;
    for (const session of this.#sessions) session.tick(time);
    for (const session of this.#expiring) {
      if (session.leases > 0 && time < session.leasesUntil) continue;
      this.#expiring.delete(session);
      this.#pool.expire(session);
    }
    if (this.#current?.state === "open") void this.#nodes.refresh(this.#current.address);
    this.#advance();
  }

  #shutdown(immediate: boolean): void {
    if (this.#phase === "working") {
      this.post({ type: "log", level: "info", message: "Shutting down; no new jobs are taken" });
      this.#enter("draining", this.config.drainTimeout);
    }
    if (immediate && (this.#phase === "draining" || this.#phase === "stopping")) this.#enter("leaving", BYE_TIME);
  }

  #enter(phase: Phase, duration: number): void {
    this.#phase = phase;
    this.#phaseEnds = now() + duration;
    this.#pool.stopAccepting();
    if (phase === "stopping") this.#pool.signalAll();
    if (phase === "leaving") this.#pool.preemptAll();
  }

  /** Moves the shutdown forward, reconnects if necessary, and lets the sessions send. */
  #advance(): void {
    if (this.#phase === "done") return;
    const overdue = now() >= this.#phaseEnds;
    if (this.#phase === "leaving") {
      if (overdue || (this.#pool.isEmpty && !this.#sessions.some((session) => session.state === "open")))
        return this.#finish();
    } else if (this.#pool.isIdle && (this.#phase !== "working" || (this.#drained && this.config.stopWhenDrained))) {
      this.#enter("leaving", BYE_TIME);
    } else if (overdue) {
      if (this.#phase === "draining") this.#enter("stopping", STOP_GRACE);
      else this.#enter("leaving", BYE_TIME);
    }
    const needsSession = this.#phase === "working" || !this.#pool.isEmpty;
    if (!this.#current && needsSession && now() >= this.#connectAt)
      this.#current = new Session(this.#nodes.pick(), this.config, this);
    for (const session of this.#sessions) session.wake();
  }

  /** The main thread terminates this thread, which closes its connections. */
  #finish(rejection?: ErrorDetails): void {
    this.#phase = "done";
    clearInterval(this.#timer);
    this.post({ type: "done", stats: this.#pool.stats, rejection });
  }
}
