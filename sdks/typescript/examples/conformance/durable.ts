// The kind `durable` of the conformance program. Its payload is a script of steps and waits.

import { randomBytes } from "node:crypto";
import { existsSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { defineJob, type JobContext, Permanent, type ReceivedEvent, StepFailed, type Wait } from "muster-jobs";

/** Each operation has only some of these fields. */
interface Operation {
  op: string;
  name: string;
  ms: number;
  event: string;
  key: string;
  script: Operation[];
  detach?: boolean;
  fail?: boolean;
  record?: boolean;
  bytes?: number;
  wait: Operation;
  waits: Operation[];
  body: Operation;
  text: string;
  path: string;
}

export const durable = defineJob<{ script: Operation[] }, unknown[]>("durable");

/** A child's result is a list, and every other wait returns `undefined`, an event or a signal. */
function valueOf(result: unknown): unknown {
  if (result === undefined) return null;
  return Array.isArray(result) ? result : { payload: (result as ReceivedEvent).payload ?? null };
}

export async function runScript({ script }: { script: Operation[] }, job: JobContext): Promise<unknown[]> {
  const remembered = new Map<string, Wait>();

  function open({ op, name, ms, event, key, script: childScript, detach }: Operation): Wait {
    const timeout = ms ?? undefined;
    if (op === "timer") return job.timer(name, ms);
    if (op === "event") return job.expect(name, { event, key, timeout });
    if (op === "signal") return job.receive(name, { timeout });
    if (op === "child") return job.start(name, durable, { script: childScript }, { queue: job.queue, detach });
    const wait = op === "await" ? remembered.get(name) : undefined;
    if (!wait) throw new Permanent(`unknown operation ${op} ${name}`);
    return wait;
  }

  async function run(operation: Operation): Promise<unknown> {
    switch (operation.op) {
      case "step": {
        const { name, fail, record, bytes = 16 } = operation;
        const produce = (): string => {
          if (fail) throw new Error("broken");
          return randomBytes(bytes).toString("hex").slice(0, bytes);
        };
        return job.step(name, produce, { recordErrors: record });
      }
      case "open": {
        const wait = open(operation.wait);
        remembered.set(wait.name, wait);
        await wait.opened;
        return null;
      }
      case "gather":
        return (await job.gather(operation.waits.map(open))).map(valueOf);
      case "race": {
        const { name, value } = await job.race(operation.waits.map(open));
        return { name, value: valueOf(value) };
      }
      case "catch":
        return run(operation.body).catch((error: unknown) => {
          if (error instanceof StepFailed) return { failed: error.step };
          throw error;
        });
      case "swallow":
        await run(operation.body).catch(() => {});
        return null;
      case "log":
        job.log(operation.text);
        return null;
      case "fail":
        throw new Permanent("failed");
      case "block":
        writeFileSync(`${operation.path}.entered`, "");
        while (!existsSync(operation.path)) await sleep(20);
        return null;
      default:
        return valueOf(await open(operation));
    }
  }

  const values = [];
  for (const operation of script) values.push(await run(operation));
  return values;
}
