// The TypeScript test program of the conformance suite. sdks/conformance/README.md specifies its behaviour.

import { randomUUID } from "node:crypto";
import { createInterface } from "node:readline";
import {
  defineJob,
  type EnqueueOptions,
  InvalidArgumentError,
  JobFailedError,
  NotDoneError,
  RequestError,
} from "muster-jobs";
import { entity } from "./entity.js";
import { emit, muster, noop, parse } from "./shared.js";
import createWorker from "./worker.js";

/** One line of the producer's input. */
interface Request {
  number: number;
  kind: string;
  id?: string;
  key?: string;
  json?: unknown;
  bytes?: string;
  compress?: boolean;
  result?: boolean;
  signal?: string;
}

async function work(): Promise<never> {
  try {
    await createWorker().run();
  } catch (error) {
    if (!(error instanceof NotDoneError)) throw error;
    emit("rejected", { reason: error.reason });
    process.exitCode = 1;
  }
  // A handler that ignores its signal would keep the event loop alive.
  process.exit();
}

async function enqueue({ number, kind, id, key, json, bytes = "", compress, result, signal }: Request): Promise<void> {
  try {
    if (key && signal) {
      const holder = await muster.signalWithStart(entity.with({ key }, { unique: { key } }), "add", signal);
      return emit("signalled", { number, id: holder.id });
    }
    const job = await muster.enqueue(defineJob(kind), json ?? Buffer.from(bytes, "base64"), { id, key, compress });
    emit("enqueued", { number, id: job.id, existed: job.existed });
    if (result) emit("result", { number, value: (await job.result()) ?? null });
  } catch (error) {
    if (error instanceof JobFailedError) return emit("failed", { number });
    if (error instanceof InvalidArgumentError) return emit("invalid", { number });
    if (!(error instanceof RequestError)) throw error;
    emit(error instanceof NotDoneError ? "not_done" : "unknown", { number, reason: error.reason });
  }
}

async function produce(): Promise<void> {
  for await (const line of createInterface({ input: process.stdin })) void enqueue(parse(line) as Request);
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
      failOnTimeout: true,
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
      onFailure: noop.with({}),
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
