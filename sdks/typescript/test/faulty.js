// A worker module whose handlers misbehave. Unless a test sets OPTIONS, the worker has the default options.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { createServer } from "node:net";
import { setTimeout } from "node:timers/promises";
import { defineJob, Muster } from "muster-jobs";

const { KIND, OPTIONS = "{}", ISOLATE, LISTEN, LOAD_GATE, BLOCK_LOAD, HANGUP } = process.env;
// A process takes as long to load as the file exists.
if (LOAD_GATE && existsSync(LOAD_GATE)) {
  console.log(`loading in ${process.pid}`);
  while (existsSync(LOAD_GATE)) await setTimeout(20);
}
if (BLOCK_LOAD) {
  console.log(`loading in ${process.pid}`);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
}
if (HANGUP) process.on("SIGHUP", () => console.log("received SIGHUP"));
if (LISTEN) await once(createServer().listen(Number(LISTEN), "127.0.0.1"), "listening");

const retained = [];
const ACTIONS = {
  pid: () => process.pid,
  healthy: () => setTimeout(20, "done"),
  hold: async (path) => {
    while (!existsSync(path)) await setTimeout(20);
    return process.pid;
  },
  reject: () => void Promise.reject(new RangeError("forgotten")),
  throw: () =>
    new Promise(() =>
      setImmediate(() => {
        throw new RangeError("from a timer");
      }),
    ),
  exit: () => process.exit(3),
  kill: () => process.kill(process.pid, "SIGKILL"),
  block: () => {
    for (;;) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50);
  },
  blockWithSubprocess: () => {
    console.log(`subprocess ${spawn("sleep", ["600"], { stdio: "ignore" }).pid}`);
    ACTIONS.block();
  },
  hang: () => new Promise(() => {}),
  leak: () => retained.push(Buffer.alloc(300 << 20, 1)) && process.pid,
};

function handle({ action, value }) {
  if (action !== "healthy") console.log(`started ${action} in ${process.pid}`);
  return ACTIONS[action](value);
}

export default new Muster({ timeout: "90s" })
  .worker({ sessionTtl: "60s", reconnectGrace: 0, ...JSON.parse(OPTIONS) })
  .handle(defineJob(KIND), handle)
  .handle(defineJob(`${KIND}.isolated`), handle, ISOLATE && { isolate: true });
