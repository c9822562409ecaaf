// The main thread's half of a running worker: it starts the attempts that the stream thread assigns.

import { join } from "node:path";
import { setImmediate } from "node:timers";
import { MessageChannel, type MessagePort, receiveMessageOnPort, Worker as Thread } from "node:worker_threads";
import commonjs from "../core/commonjs.cjs";
import { MusterError, NotDoneError } from "../core/errors.js";
import type { Attempt, Host } from "./attempt.js";
import type { FromThread, Note, Outcome, Start, ThreadConfig, ToThread, WorkerStats } from "./messages.js";
import type { Logger } from "./options.js";
import { describe } from "./outcome.js";

export interface Runner<State> {
  create(start: Start, host: Host): Attempt<State>;
  run(attempt: Attempt<State>): Promise<Outcome>;
}

export class Executor<State> implements Host {
  /** Settles when the worker has stopped. */
  readonly done: Promise<WorkerStats>;
  readonly #port: MessagePort;
  readonly #attempts = new Map<bigint, Attempt<State>>();
  readonly #unstarted: Attempt<State>[] = [];
  readonly #ended: [bigint, Outcome][] = [];
  /** Messages that `poll` received inside a handler and left for the event loop. */
  readonly #deferred: FromThread[] = [];
  #stopping = false;
  #finish: (result: WorkerStats | Error) => void = () => {};

  constructor(
    config: ThreadConfig,
    private readonly runner: Runner<State>,
    private readonly logger: Logger,
    private readonly onNode: (address: string) => void,
  ) {
    const { port1, port2 } = new MessageChannel();
    this.#port = port1;
    // The application's flags, such as loaders and --input-type, do not apply to the thread.
    const thread = new Thread(join(commonjs.directory(), "../worker/thread/main.js"), {
      workerData: { config, port: port2 },
      transferList: [port2],
      execArgv: [],
    });
    this.done = new Promise<WorkerStats>((resolve, reject) => {
      this.#finish = (result) => (result instanceof Error ? reject(result) : resolve(result));
    }).finally(async () => {
      this.#stopping = true;
      for (const attempt of this.#attempts.values()) attempt.stop("leaseLost");
      port1.close();
      await thread.terminate();
    });
    thread.on("error", (cause) =>
      this.#finish(new MusterError(`The worker's stream thread failed: ${cause.message}`, { cause })),
    );
    port1.on("message", (message: FromThread) => {
      this.#deferred.push(message);
      this.#accept(message);
      this.#process();
    });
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

  poll(): void {
    for (let received; (received = receiveMessageOnPort(this.#port));) {
      if (this.#deferred.push(received.message) === 1) setImmediate(() => this.#process());
      this.#accept(received.message);
    }
  }

  #send(message: ToThread): void {
    this.#port.postMessage(message);
  }

  /** The part of a message that takes effect at once, even inside a handler. */
  #accept(message: FromThread): void {
    if (message.type === "stop") {
      this.#attempts.get(message.fence)?.stop(message.reason);
    } else if (message.type === "start") {
      for (const start of message.jobs) {
        const attempt = this.runner.create(start, this);
        this.#attempts.set(attempt.fence, attempt);
        this.#unstarted.push(attempt);
      }
    }
  }

  #process(): void {
    for (const message of this.#deferred.splice(0)) {
      if (message.type === "log") this.logger[message.level](message.message);
      else if (message.type === "node") this.onNode(message.address);
      else if (message.type === "done")
        this.#finish(message.rejection ? new NotDoneError(message.rejection) : message.stats);
    }
    // The next handler may block, so finished attempts are reported first.
    this.#flush();
    for (const attempt of this.#unstarted.splice(0)) {
      // The previous handler may have blocked for long enough that this job was cancelled or lost its lease.
      this.poll();
      if (attempt.stopped || this.#stopping) this.#end(attempt, { type: "unstarted" });
      else void this.runner.run(attempt).then((outcome) => this.#end(attempt, outcome));
    }
  }

  #end(attempt: Attempt<State>, outcome: Outcome): void {
    this.#attempts.delete(attempt.fence);
    if (this.#ended.push([attempt.fence, outcome]) === 1) setImmediate(() => this.#flush());
    if (outcome.type === "failed" && !attempt.stopped) {
      const error = describe(attempt.thrown);
      this.logger.warn(
        `Job ${attempt.id} (${attempt.kind}) failed on attempt ${attempt.attempt}: ${error.class}: ${error.message.slice(0, 1000)}`,
      );
    }
  }

  #flush(): void {
    if (this.#ended.length > 0) this.#send({ type: "ended", attempts: this.#ended.splice(0) });
  }
}
