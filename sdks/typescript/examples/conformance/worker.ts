// The worker of the conformance program. main.ts calls its `run()`, and supervised.sh passes it to `muster-jobs work`.

import { once } from "node:events";
import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { type JobContext, type JobStopped, Permanent, Retry, Snooze, Throttled } from "muster-jobs";
import { durable, runScript } from "./durable.js";
import { applySignals, entity } from "./entity.js";
import { generated, runProgram } from "./generated.js";
import { emit, muster, noop, setting, stringify } from "./shared.js";

interface Instruction {
  op: string;
  value?: unknown;
  repeat?: number;
}

const STOP_NAMES = { cancel: "cancel", leaseLost: "lease_lost", shutdown: "shutdown" };

async function follow(job: JobContext, instructions: Instruction[]): Promise<unknown> {
  const fence = String(job.fence);
  for (const instruction of instructions) {
    const value = instruction.repeat ? String(instruction.value).repeat(instruction.repeat) : instruction.value;
    const [text, number] = [value as string, value as number];
    switch (instruction.op) {
      case "wait":
        if (!job.signal.aborted) await once(job.signal, "abort");
        break;
      case "hold":
        while (!existsSync(text)) await sleep(20);
        break;
      case "block":
        while (!existsSync(text)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
        break;
      case "sleep":
        await sleep(number);
        break;
      case "heartbeat":
        job.heartbeat();
        break;
      case "progress":
        job.progress(number);
        break;
      case "log":
        job.log(text);
        break;
      case "checkpoint":
        job.checkpoint(value);
        break;
      case "extend":
        await job.extendBatch([noop.with({})]);
        break;
      case "child":
        job.onSuccess(noop, {});
        break;
      case "step": {
        const result = await job.step(text, () => {
          emit("step_ran", { fence, name: text });
          return fence;
        });
        emit("step_returned", { fence, name: text, result });
        break;
      }
      case "return":
        return value;
      case "error":
        throw new Error(text);
      case "permanent":
        throw new Permanent(text);
      case "retry":
        throw new Retry("retry", { after: number });
      case "snooze":
        throw new Snooze(number);
      case "throttle":
        throw new Throttled("service", { after: number });
      case "crash":
        throw Object.create(null);
      default:
        throw new Permanent(`unknown instruction ${instruction.op}`);
    }
  }
  return undefined;
}

async function handle(input: unknown, job: JobContext): Promise<unknown> {
  const fence = String(job.fence);
  const instructions = (input as { instructions?: Instruction[] } | undefined)?.instructions;
  const bytes = input instanceof Uint8Array ? Buffer.from(input) : Buffer.from(stringify(input));
  emit("started", {
    fence,
    pid: process.pid,
    time_left: job.timeLeft() / 1000, // JSON turns Infinity into null.
    checkpoint: job.resume() ?? null,
    payload: instructions ? null : bytes.toString("base64"),
  });
  try {
    return await follow(job, instructions ?? []);
  } finally {
    emit("ended", { fence, stop: job.signal.aborted ? STOP_NAMES[(job.signal.reason as JobStopped).reason] : null });
  }
}

export default function createWorker() {
  return muster
    .worker({
      concurrency: setting("SLOTS"),
      prefetch: setting("PREFETCH"),
      drainTimeout: 1000 * setting("DRAIN"),
      stopGrace: 1000 * setting("GRACE"),
      reconnectGrace: 1000 * setting("RECONNECT_GRACE"),
      healthAddress: process.env.CONFORMANCE_HEALTH,
    })
    .handle(noop, () => {}, { versions: [1, 2] })
    .handle(durable, runScript, { isolate: setting("ISOLATE") === 1 })
    .handle(entity, applySignals)
    .handle(generated, runProgram)
    .handleAny(handle, { isolate: setting("ISOLATE") === 1 });
}
