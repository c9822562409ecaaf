// The part of a worker that runs handlers, on a process's main thread. Its helper thread either holds the session
// (thread/main.ts) or relays messages to the supervisor that does (supervisor/relay.ts).

import { join } from "node:path";
import { setImmediate } from "node:timers";
import { MessageChannel, type MessagePort, receiveMessageOnPort, Worker as Thread } from "node:worker_threads";
import { pack, unpack } from "../core/clone.js";
import commonjs from "../core/commonjs.cjs";
import { messageOf, MusterError, NotDoneError } from "../core/errors.js";
import { SECOND } from "../core/time.js";
import type { Attempt } from "./attempt.js";
import { describeExit, observeExit, type Uncaught } from "./exit.js";
import { Gate } from "./gate.js";
import type {
  Amendment,
  FromHandlers,
  Host,
  Note,
  Outcome,
  ThreadConfig,
  ThreadData,
  ToHandlers,
  WorkerStats,
} from "./messages.js";
import type { Logger } from "./options.js";
import { describe } from "./outcome.js";
import { fromStart, type Start, type StartedJob } from "./start.js";

/** How long an exiting process waits for its last reports to be delivered. */
const EXIT_TIME = 3 * SECOND;

export interface Runner<State> {
  create(job: StartedJob, host: Host): Attempt<State>;
  run(attempt: Attempt<State>): Promise<Outcome>;
}

export class Executor<State> implements Host {
  /** Settles when the worker has stopped. */
  readonly done: Promise<WorkerStats>;
  readonly lingering = new Set<() => void>();
  isDraining = false;
  readonly #port: MessagePort;
  readonly #gate = new Gate();
  readonly #attempts = new Map<bigint, Attempt<State>>();
  readonly #unstarted: [ticket: number, Attempt<State>][] = [];
  readonly #ended: [Attempt<State>, Outcome][] = [];
  /** Messages that `poll` received inside a handler and left for the event loop. */
  readonly #deferred: ToHandlers[] = [];
  /** The tenant of all jobs so far, or `null` if there have been several tenants. */
  #onlyTenant: string | null | undefined;
  #stopObserving: (() => void) | undefined;
  #slots = 0;
  #slotsElsewhere = 0;
  #lastJobId = "";
  #pinged = false;
  #stopping = false;
  #finish: (result: WorkerStats | Error) => void = () => {};

  constructor(
    private readonly config: ThreadConfig,
    private readonly runner: Runner<State>,
    private readonly logger: Logger,
    private readonly onNode: (address: string) => void,
  ) {
    const { port1, port2 } = new MessageChannel();
    this.#port = port1;
    const entry = config.supervised ? "../worker/supervisor/relay.js" : "../worker/thread/main.js";
    // The application's flags, such as loaders and --input-type, do not apply to the thread.
    const thread = new Thread(join(commonjs.directory(), entry), {
      workerData: { config, port: port2, memory: this.#gate.memory } satisfies ThreadData,
      transferList: [port2],
      execArgv: [],
    });
    this.done = new Promise<WorkerStats>((resolve, reject) => {
      this.#finish = (result) => (result instanceof Error ? reject(result) : resolve(result));
    }).finally(async () => {
      this.#stopping = true;
      this.#stopObserving?.();
      for (const attempt of this.#attempts.values()) attempt.stop("leaseLost");
      port1.close();
      await thread.terminate();
    });
    thread.on("error", (cause) =>
      this.#finish(new MusterError(`The worker's stream thread failed: ${messageOf(cause)}`, { cause })),
    );
    // An exit does not wait for a thread that has not started.
    port1.once("message", () => (this.#stopObserving = observeExit(this.#onExit)));
    port1.on("message", (message: ToHandlers) => {
      this.#deferred.push(message);
      this.#accept(message);
      this.#process();
    });
  }

  get reconnectGrace(): number {
    return Math.min(this.config.reconnectGrace, this.config.sessionTtl);
  }

  get rechecks(): boolean {
    return this.config.rechecks;
  }

  hasFreeSlot(jobIds: readonly string[]): boolean {
    return this.#slots + this.#slotsElsewhere < this.config.concurrency || jobIds.includes(this.#lastJobId);
  }

  amend(amendment: Amendment): void {
    this.#send({ type: "amend", amendment });
  }

  shutdown(immediate: boolean): void {
    this.#stopping = true;
    this.#flush();
    this.#send({ type: "shutdown", immediate });
  }

  /** Notes are sent at once, so that a handler that blocks the event loop can still report progress and heartbeats. */
  note(fence: bigint, note: Note): void {
    this.#send({ type: "note", fence, note });
  }

  warn(message: string): void {
    this.logger.warn(message);
  }

  poll(): void {
    for (let received; (received = receiveMessageOnPort(this.#port));) {
      if (this.#deferred.push(received.message) === 1) setImmediate(() => this.#process());
      this.#accept(received.message);
    }
  }

  #send(message: FromHandlers): void {
    // The relay thread forwards packed messages without decoding them.
    this.#port.postMessage(this.config.supervised && message.type === "ended" ? pack(message) : message);
  }

  /** The part of a message that takes effect at once, even inside a handler. */
  #accept(message: ToHandlers): void {
    if (message.type === "stop") {
      this.#attempts.get(message.fence)?.stop(message.reason);
    } else if (message.type === "ping") {
      this.#pinged = true;
    } else if (message.type === "drain") {
      this.isDraining = true;
      for (const wake of this.lingering) wake();
    } else if (message.type === "start") {
      this.#slotsElsewhere = message.slotsElsewhere;
      for (const start of Array.isArray(message.jobs) ? message.jobs : unpack<Start[]>(message.jobs)) {
        const job = fromStart(start);
        const attempt = this.runner.create(job, this);
        this.#attempts.set(attempt.fence, attempt);
        this.#slots += job.slots;
        this.#lastJobId = job.id;
        this.#unstarted.push([job.ticket, attempt]);
        if (this.#onlyTenant !== attempt.tenant)
          this.#onlyTenant = this.#onlyTenant === undefined ? attempt.tenant : null;
      }
      if (!this.hasFreeSlot([])) for (const wake of this.lingering) wake();
    }
  }

  #process(): void {
    for (const message of this.#deferred.splice(0)) {
      if (message.type === "log") this.logger[message.level](message.message);
      else if (message.type === "node") this.onNode(message.address);
      else if (message.type === "done") {
        const { stats, rejection, failure } = message;
        this.#finish(rejection ? new NotDoneError(rejection) : failure ? new MusterError(failure) : stats);
      }
    }
    // The next handler may block, so finished attempts are reported first.
    this.#flush();
    for (const [ticket, attempt] of this.#unstarted.splice(0)) {
      // The previous handler may have blocked for long enough that this job was cancelled, lost or handed back.
      this.poll();
      this.#respond();
      if (!this.#gate.claim(ticket)) this.#remove(attempt);
      else if (attempt.stopped || this.#stopping) this.#end(attempt, { type: "unstarted" });
      else void this.runner.run(attempt).then((outcome) => this.#end(attempt, outcome));
    }
    this.#respond();
  }

  #respond(): void {
    if (!this.#pinged) return;
    this.#pinged = false;
    this.#send({ type: "pong", memory: this.config.supervised ? process.memoryUsage.rss() : 0 });
  }

  #remove(attempt: Attempt<State>): void {
    if (this.#attempts.delete(attempt.fence)) this.#slots -= attempt.slots;
  }

  #end(attempt: Attempt<State>, outcome: Outcome): void {
    this.#remove(attempt);
    if (this.#ended.push([attempt, outcome]) === 1) setImmediate(() => this.#flush());
    if (outcome.type === "failed" && !attempt.stopped) {
      const error = describe(attempt.thrown);
      this.logger.warn(
        `Job ${attempt.id} (${attempt.kind}) failed on attempt ${attempt.attempt}: ${error.class}: ${error.message.slice(0, 1000)}`,
      );
    }
  }

  #flush(): void {
    if (this.#ended.length === 0) return;
    this.#send({ type: "ended", attempts: this.#ended.splice(0).map(([{ fence }, outcome]) => [fence, outcome]) });
  }

  /** Reports the attempts that have started as crashed. All other jobs are handed back. */
  readonly #onExit = (status: number, uncaught: Uncaught | undefined): void => {
    // A handler that has just returned may have left the unhandled rejection behind, so its outcome is not trusted.
    if (!uncaught) this.#flush();
    const error = describeExit(status, uncaught, this.#onlyTenant !== null);
    const attempts = [...this.#attempts.values(), ...this.#ended.map(([attempt]) => attempt)]
      .filter((attempt) => attempt.started)
      .map((attempt): [bigint, Outcome] => [attempt.fence, attempt.crashed(error)]);
    this.#send({ type: "exiting", attempts, uncaught: uncaught !== undefined });
    this.#gate.awaitExit(EXIT_TIME);
  };
}
