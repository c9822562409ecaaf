// The TypeScript test program of the conformance suite. sdks/conformance/README.md specifies its behaviour.

import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import {
  defineJob,
  type EnqueueOptions,
  type JobContext,
  type JobStopped,
  Muster,
  NotDoneError,
  Permanent,
  RequestError,
  Retry,
  Snooze,
  Throttled,
} from "muster-jobs";

interface Instruction {
  op: string;
  value?: unknown;
  repeat?: number;
}

/** One line of the producer's input. */
interface Request {
  number: number;
  kind: string;
  id?: string;
  key?: string;
  json?: unknown;
  bytes?: string;
  compress?: boolean;
}

const STOP_NAMES = { cancel: "cancel", leaseLost: "lease_lost", shutdown: "shutdown" };

const setting = (name: string): number => Number(process.env[`CONFORMANCE_${name}`]);
const emit = (event: string, fields: object): void => console.log(JSON.stringify({ event, ...fields }));
const muster = new Muster({ timeout: 1000 * setting("TIMEOUT") });
const noop = defineJob("noop", { version: 2 });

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
  const bytes = input instanceof Uint8Array ? Buffer.from(input) : Buffer.from(JSON.stringify(input) ?? "");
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

async function work(): Promise<never> {
  const worker = muster
    .worker({
      concurrency: setting("SLOTS"),
      prefetch: setting("PREFETCH"),
      drainTimeout: 1000 * setting("DRAIN"),
      stopGrace: 1000 * setting("GRACE"),
      healthAddress: process.env.CONFORMANCE_HEALTH,
    })
    .handle(noop, () => {}, { versions: [1, 2] })
    .handleAny(handle);
  try {
    await worker.run();
  } catch (error) {
    if (!(error instanceof NotDoneError)) throw error;
    emit("rejected", { reason: error.reason });
    process.exitCode = 1;
  }
  // A handler that ignores its signal would keep the event loop alive.
  process.exit();
}

async function enqueue({ number, kind, id, key, json, bytes = "", compress }: Request): Promise<void> {
  try {
    const job = await muster.enqueue(defineJob(kind), json ?? Buffer.from(bytes, "base64"), { id, key, compress });
    emit("enqueued", { number, id: job.id, existed: job.existed });
  } catch (error) {
    if (!(error instanceof RequestError)) throw error;
    emit(error instanceof NotDoneError ? "not_done" : "unknown", { number, reason: error.reason });
  }
}

async function produce(): Promise<void> {
  for await (const line of createInterface({ input: process.stdin })) void enqueue(JSON.parse(line));
  await muster.close();
}

async function enqueueWithAllOptions(): Promise<void> {
  const options: EnqueueOptions[] = [
    {
      queue: "mail",
      priority: "high",
      delay: "1s",
      key: "key",
      maxAttempts: 2,
      maxCrashes: 2,
      timeout: "1m",
      heartbeatTimeout: "10s",
      expiresIn: "1h",
      deadline: "1d",
      requiredLabels: { region: "eu" },
      preferredLabels: { zone: "a" },
      metadata: { user: "17" },
      tags: ["tag"],
      limitKeys: [{ key: "api", cost: 2 }],
      cost: 2,
      slots: 2,
      tenant: "other",
      batch: randomUUID(),
      onCancel: noop.with({}),
      backoff: { type: "fixed", delay: "1s" },
      unique: { key: "key", until: "started", onConflict: "debounce", maxWait: "1m" },
    },
    { backoff: { type: "linear", base: "1s", cap: "1m" }, unique: { key: "key", holdFor: "1m" }, runAt: new Date() },
    {
      backoff: { type: "exponential", base: "1s", cap: "1m", jitterPercent: 10 },
      orderingKey: "key",
      orderingPolicy: "strict",
    },
    {
      backoff: { type: "list", delays: ["1s"] },
      waitFor: { name: "paid", key: "17", timeout: "1m", runOnTimeout: true, onlyNew: true },
    },
  ];
  for (const item of options) await muster.enqueue(noop, {}, item);
}

const mode = process.argv[2];
await (mode === "work" ? work() : mode === "options" ? enqueueWithAllOptions() : produce());
