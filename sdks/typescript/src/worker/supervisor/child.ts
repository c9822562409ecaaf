// A process that the supervisor starts to run handlers. It executes the supervisor's own command line.

import { type ChildProcess, spawn } from "node:child_process";
import { constants } from "node:os";
import type { Duplex } from "node:stream";
import { pack } from "../../core/clone.js";
import { now, SECOND } from "../../core/time.js";
import type { FromHandlers, WorkerStats } from "../messages.js";
import { HandlerProcess } from "../thread/process.js";
import { FROM_HANDLERS_FD, killGroup, readMessages, TO_HANDLERS_FD, writeMessage } from "./channel.js";

/** The environment variable that marks a handler process. Its value is the PID of the supervisor. */
export const CHILD_VARIABLE = "MUSTER_HANDLER_PROCESS";
/** How long a process may take to exit before it is killed. */
const EXIT_TIME = 5 * SECOND;

export interface Exit {
  /** The exit status as a shell reports it. */
  status: number;
  signal?: NodeJS.Signals;
  /** Completes the sentence "The handler's process ...". */
  event: string;
}

/** `shared` runs all ordinary jobs, `isolated` one attempt at a time, and `suspect` a single attempt. */
export type Role = "shared" | "isolated" | "suspect";

export class Child extends HandlerProcess {
  readonly exited: Promise<Exit>;
  /** `retired`: it receives no more jobs. `exiting`: its attempts have been dealt with. */
  state: "active" | "retired" | "exiting" = "active";
  /** When the process was started, finished loading or last had an attempt. */
  usedAt = now();
  /** Set if the process announced its exit. `quit`: the application called `process.exit` while no handler was running. */
  announced: "crash" | "quit" | undefined;
  readonly #process: ChildProcess;
  #killTimer: NodeJS.Timeout | undefined;
  #running = true;
  #dismissed = false;

  constructor(
    readonly role: Role,
    receive: (message: FromHandlers) => void,
  ) {
    // The process leads its own group, so that Ctrl-C does not reach it and its subprocesses can be killed with it.
    const child = spawn(process.execPath, [...process.execArgv, ...process.argv.slice(1)], {
      env: { ...process.env, [CHILD_VARIABLE]: String(process.pid) },
      stdio: [role === "shared" ? "inherit" : "ignore", "inherit", "inherit", "overlapped", "overlapped"],
      detached: process.platform !== "win32",
    });
    // A process that could not be started may have no streams.
    const [output, input] = [TO_HANDLERS_FD, FROM_HANDLERS_FD].map((fd) => child.stdio?.[fd] as Duplex | undefined);
    super((message) => {
      const packed = message.type === "start" ? { ...message, jobs: pack(message.jobs) } : message;
      if (output?.writable) writeMessage(output, packed);
    });
    this.#process = child;
    // The exit of the process explains any error of its sockets.
    for (const socket of [output, input]) socket?.on("error", () => {});
    if (input) readMessages(input, receive);
    child.on("exit", () => {
      // After a crash, subprocesses would run alongside the next attempts of their jobs.
      if (!this.#dismissed && child.pid !== undefined) killGroup(child.pid);
      this.#running = false;
      clearTimeout(this.#killTimer);
    });
    this.exited = new Promise((resolve) => {
      child.on("error", (error) => resolve({ status: 1, event: `could not be started: ${error.message}` }));
      // This event follows the last message.
      child.on("close", (code, signal) => {
        if (signal) resolve({ status: 128 + constants.signals[signal], signal, event: `was killed by ${signal}` });
        else resolve({ status: code ?? 1, event: `exited with status ${code}` });
      });
    });
  }

  get pid(): number | undefined {
    return this.#process.pid;
  }

  signal(signal: NodeJS.Signals): void {
    this.#process.kill(signal);
  }

  kill(): void {
    this.state = "exiting";
    if (this.#running && this.pid !== undefined) killGroup(this.pid);
  }

  /** Kills the process unless it exits soon. */
  expectExit(): void {
    this.state = "exiting";
    if (this.#running) this.#killTimer ??= setTimeout(() => this.kill(), EXIT_TIME);
  }

  /** Lets the process exit normally if it can. */
  dismiss(stats: WorkerStats): void {
    if (!this.ready || this.blocked) return this.kill();
    this.#dismissed = this.attempts.size === 0;
    this.send({ type: "done", stats });
    this.expectExit();
  }
}
