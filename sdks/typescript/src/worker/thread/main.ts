// Entry point of the stream thread of a worker that runs inside an application's own process. The thread keeps the
// session alive while handlers block the main thread.

import { writeSync } from "node:fs";
import { workerData } from "node:worker_threads";
import { SECOND } from "../../core/time.js";
import { BLOCKED } from "../exit.js";
import { Gate } from "../gate.js";
import type { FromHandlers, ThreadData, ToHandlers } from "../messages.js";
import { HandlerProcess, type Processes } from "./process.js";
import { Runtime } from "./runtime.js";

const { config, port, memory } = workerData as ThreadData;
const gate = new Gate(memory);
/** How long the process may remain blocked after its attempts were reported as crashed. */
const LAST_CHANCE = Math.min(10 * SECOND, config.stopGrace);

/** Ends the process without the help of its event loop. */
async function killProcess(reason: string): Promise<void> {
  writeSync(2, `${new Date().toISOString()} ERROR muster: ${reason}; killing the process\n`);
  process.kill(process.pid, "SIGKILL");
  // The kernel ignores that signal in PID 1. The inspector can interrupt the main thread.
  const session = new (await import("node:inspector")).Session();
  session.connectToMainThread();
  session.post("Runtime.evaluate", { expression: "process.abort()" });
}

/** The process also runs the application, such as a web server, so it is ended only if it no longer works at all. */
class OwnProcess implements Processes {
  readonly canIsolate = false;
  readonly shared = new HandlerProcess((message) => {
    if (message.type !== "recall") port.postMessage(message);
    else runtime.pool.recalled(this.shared, gate.recall(message.end), message.end);
  });
  /** The silence after which the process is killed. It is set once the blocked attempts have been reported. */
  #silenceMax = Infinity;

  assign(): HandlerProcess {
    return this.shared;
  }

  tick(elapsed: number): void {
    const { shared } = this;
    const stuckBefore = shared.stuck.size;
    shared.tick(elapsed, config.stopGrace, config.detectsBlocking);
    if (!shared.blocked) {
      this.#silenceMax = Infinity;
    } else if (
      this.#silenceMax === Infinity &&
      (shared.isOutOfTime || (shared.stuck.size > 0 && shared.silence >= config.stopGrace))
    ) {
      runtime.pool.crash(shared, BLOCKED);
      this.#silenceMax = shared.silence + LAST_CHANCE;
    } else if (shared.silence >= this.#silenceMax) {
      runtime.fail(BLOCKED.message);
      runtime.shutdown(true);
    }
    if (shared.stuck.size <= stuckBefore) return;
    runtime.log("warn", shared.describeStuck());
    const stuckSlots = [...shared.stuck].reduce((sum, lease) => sum + lease.slots, 0);
    if (2 * stuckSlots >= config.concurrency) runtime.fail(shared.describeStuck());
  }

  post(message: ToHandlers): void {
    port.postMessage(message);
    if (message.type !== "done") return;
    gate.allowExit();
    // A main thread that responds terminates this thread first.
    const delay = this.shared.silence >= this.#silenceMax ? 0 : LAST_CHANCE;
    if (message.failure && this.shared.blocked) setTimeout(() => void killProcess(BLOCKED.message), delay);
  }
}

const processes = new OwnProcess();
processes.shared.ready = true;
const runtime: Runtime = new Runtime(config, processes);
port.on("message", (message: FromHandlers) => {
  runtime.receive(processes.shared, message);
  if (message.type === "exiting") runtime.shutdown(true);
});
