// Holds a worker's session in a process that runs no application code, and starts, replaces and kills the processes
// that run its handlers.

import { now, SECOND } from "../../core/time.js";
import type { LeasedJob } from "../../gen/muster/v1/workers_pb.js";
import { BLOCKED, processCrashed } from "../exit.js";
import type { FromHandlers, ThreadConfig, ToHandlers } from "../messages.js";
import { STDERR_LOGGER } from "../options.js";
import type { Processes } from "../thread/process.js";
import { Runtime } from "../thread/runtime.js";
import { Child, type Exit, type Role } from "./child.js";

/** One crash can make suspects of thousands of jobs, whose processes would not fit in memory at the same time. */
const SUSPECT_PROCESSES_MAX = 8;
const LOAD_TIME = 300 * SECOND;
/** An isolated process exits after it has been unused for this long. */
const IDLE_TIME = 60 * SECOND;
/** How long a loaded process waits for its first job. The cluster delays a job that was handed back by up to 64 seconds. */
const FIRST_JOB_TIME = 120 * SECOND;

export interface ProcessLimits {
  jobs: number;
  /** Resident memory, in bytes. */
  memory: number;
}

export class Supervisor implements Processes {
  /** Resolves with the command's exit status once all processes have exited. */
  readonly done: Promise<number>;
  shared: Child | undefined;
  canIsolate = true;
  readonly #children = new Set<Child>();
  readonly #nodes = new Set<string>();
  readonly #forwarded = new Set<NodeJS.Signals>();
  /** Set when the first process has loaded the application, which defines the worker's options. */
  #worker: { config: ThreadConfig; runtime: Runtime } | undefined;
  #hasIsolatedRoutes = false;
  #status = 0;
  #resolve: (status: number) => void = () => {};

  constructor(private readonly limits: ProcessLimits) {
    this.done = new Promise((resolve) => (this.#resolve = resolve));
    this.shared = this.#spawn("shared");
  }

  get handlesHangup(): boolean {
    return this.#worker?.config.handlesHangup ?? false;
  }

  shutdown(immediate: boolean): void {
    if (this.#worker) this.#worker.runtime.shutdown(immediate);
    else this.shared?.kill();
  }

  /** Passes a signal on to the application, which may have a listener for it. */
  forward(signal: NodeJS.Signals): void {
    this.#forwarded.add(signal);
    for (const child of this.#children) if (child.role === "shared") child.signal(signal);
  }

  assign(job: LeasedJob): Child | undefined {
    if (job.isolation && this.canIsolate) {
      const suspects = [...this.#children].filter((child) => child.role === "suspect");
      return (
        this.#findIdle("suspect") ?? (suspects.length < SUSPECT_PROCESSES_MAX ? this.#spawn("suspect") : undefined)
      );
    }
    if (this.#isIsolated(job)) return this.#findIdle("isolated") ?? this.#spawn("isolated");
    return this.shared?.ready && this.#takesJobs(this.shared) ? this.shared : undefined;
  }

  tick(elapsed: number): void {
    if (!this.#worker) return;
    const { config, runtime } = this.#worker;
    for (const child of this.#children) {
      if (child.state === "exiting") continue;
      // An isolated process has no other job to protect, so it gets no grace period.
      child.tick(elapsed, child.role === "shared" ? config.stopGrace : 0, config.detectsBlocking);
      this.#check(child, config, runtime);
    }
    // The application may hold a port or a lock, so its replacement waits for a process that is about to exit.
    const exiting = [...this.#children].some((child) => child.role === "shared" && child.state === "exiting");
    if (this.shared?.state !== "active")
      this.shared = runtime.isWorking && !exiting ? this.#spawn("shared") : undefined;
  }

  post(message: Parameters<Processes["post"]>[0]): void {
    if (message.type === "node") {
      this.#nodes.add(message.address);
      for (const child of this.#children) if (child.ready) child.send(message);
    } else if (message.type === "log") {
      const { shared } = this;
      const canLog = this.#worker?.config.hasLogger && shared?.ready && shared.state === "active" && !shared.blocked;
      if (canLog) shared.send(message);
      else STDERR_LOGGER[message.level](message.message);
    } else {
      void this.#finish(message);
    }
  }

  #isIsolated({ kind, schemaVersion }: LeasedJob): boolean {
    if (!this.#hasIsolatedRoutes) return false;
    const routes = this.#worker?.config.routes ?? [];
    const version = schemaVersion || 1;
    const own = routes.find(
      (route) => route.kind === kind && route.minVersion <= version && version <= route.maxVersion,
    );
    return (own ?? routes.find((route) => route.kind === "*"))?.isolate ?? false;
  }

  /** Prefers a process that has loaded. Another one may still be loading for a job whose lease has ended. */
  #findIdle(role: Role): Child | undefined {
    const idle = [...this.#children].filter(
      (child) => child.role === role && child.attempts.size === 0 && !child.blocked && this.#takesJobs(child),
    );
    return idle.find((child) => child.ready) ?? idle[0];
  }

  #takesJobs(child: Child): boolean {
    // A suspect needs a process that has run no job, because a job may leave a timer behind that throws.
    if (child.role === "suspect" && child.jobs > 0 && child.state === "active") child.state = "retired";
    if (child.jobs >= this.limits.jobs) this.#retire(child, "info", `it has received ${child.jobs} jobs`);
    return child.state === "active";
  }

  #spawn(role: Role): Child {
    const child: Child = new Child(role, (message) => this.#receive(child, message));
    this.#children.add(child);
    void child.exited.then((exit) => this.#exited(child, exit));
    return child;
  }

  #receive(child: Child, message: FromHandlers): void {
    if (message.type === "ready" && child.state !== "exiting") {
      child.ready = true;
      child.usedAt = now();
      const { config } = message;
      this.#worker ??= { config, runtime: new Runtime(config, this) };
      this.#hasIsolatedRoutes = this.#worker.config.routes.some((route) => route.isolate);
      for (const address of this.#nodes) child.send({ type: "node", address });
    } else if (message.type === "pong") {
      // A process that exceeds the limit from the start must still make progress.
      if (message.memory > this.limits.memory && child.jobs > 0)
        this.#retire(child, "info", `it uses ${Math.round(message.memory / 2 ** 20)} MiB of memory`);
    } else if (message.type === "exiting") {
      child.announced = message.uncaught || message.attempts.length > 0 ? "crash" : "quit";
      child.expectExit();
    }
    this.#worker?.runtime.receive(child, message);
  }

  /** Sends no more jobs to a process. It exits once its jobs have finished. */
  #retire(child: Child, level: "info" | "warn", reason: string): void {
    if (child.state !== "active") return;
    child.state = "retired";
    this.#worker?.runtime.log(level, `Replacing the handler process ${child.pid}: ${reason}`);
  }

  #check(child: Child, config: ThreadConfig, runtime: Runtime): void {
    const { attempts, stuck, role } = child;
    if (child.ready && attempts.size > 0) child.usedAt = now();
    const unused = now() - child.usedAt;
    if (!child.ready && unused > LOAD_TIME) return child.signal("SIGKILL");
    // An isolated handler that blocks harms no other job, so it times out like any other handler.
    const outOfTime = role !== "isolated" && child.isOutOfTime;
    const hopeless = child.blocked && (stuck.size > 0 || attempts.size === 0) && child.silence >= config.stopGrace;
    if (outOfTime || hopeless) {
      child.kill();
      runtime.log("warn", `Killed the handler process ${child.pid}: its event loop was blocked for too long`);
      runtime.pool.crash(child, BLOCKED);
      return;
    }
    if (stuck.size > 0) this.#retire(child, "warn", child.describeStuck());
    const idleMax = child.jobs === 0 ? FIRST_JOB_TIME : IDLE_TIME;
    // A suspension becomes final only if its process stays alive.
    if (role !== "shared" && child.ready && unused > idleMax && child.watched === 0) child.state = "retired";
    if (this.#takesJobs(child) || attempts.size > stuck.size) return;
    if (stuck.size > 0) child.kill();
    else child.dismiss(runtime.pool.stats);
  }

  #exited(child: Child, exit: Exit): void {
    const expected = child.state === "exiting" && !child.announced;
    child.state = "exiting";
    this.#children.delete(child);
    // The first process has printed why it could not load the application.
    if (!this.#worker) return this.#resolve(expected ? 0 : exit.status);
    const { runtime } = this.#worker;
    if (!expected) this.#exitedUnexpectedly(child, exit, runtime);
    runtime.pool.crash(child, processCrashed(exit.event));
    runtime.pool.vacate(child);
    runtime.advance();
  }

  #exitedUnexpectedly(child: Child, { status, signal, event }: Exit, runtime: Runtime): void {
    if (!runtime.isWorking) return;
    runtime.log("warn", `The handler process ${child.pid ?? ""} ${event}`);
    if (child.role === "suspect") {
      if (child.ready) return;
      // For example, the application listens on a port.
      this.canIsolate = false;
      runtime.log(
        "warn",
        "A second process cannot load the application; suspected jobs will run one at a time instead",
      );
    } else if (!child.ready) {
      runtime.fail("A new handler process could not load the application");
    } else if (
      child.role === "shared" &&
      (child.announced === "quit" || child.jobs === 0 || (signal && this.#forwarded.has(signal)))
    ) {
      // No job caused this exit, so it applies to the whole worker.
      this.#status = status;
      runtime.shutdown(false);
    }
  }

  async #finish({ stats, rejection, failure }: Extract<ToHandlers, { type: "done" }>): Promise<void> {
    const error = rejection ? `${rejection.reason}: ${rejection.message}` : failure;
    const children = [...this.#children];
    for (const child of children) child.dismiss(stats);
    await Promise.all(children.map((child) => child.exited));
    if (error) process.stderr.write(`error: ${error}\n`);
    this.#resolve(error ? 1 : this.#status);
  }
}
