// The TypeScript SDK's jobs of the comparisons.

import { defineJob, Muster } from "../../../sdks/typescript/dist/index.js";
import { recordStart, runCommand } from "./commands.mjs";

const noop = defineJob("noop", {});
const quiet = defineJob("quiet", {});
const muster = new Muster();

await runCommand({
  work: (isTuned) =>
    muster
      .worker(isTuned ? { concurrency: 100, prefetch: 400 } : { tenants: ["*"] })
      .handle(noop, async () => {})
      .handle(quiet, async ({ due }) => recordStart(due))
      .run(),
  enqueueNoops: (length) => muster.enqueueMany(Array.from({ length }, () => noop.with({}))),
  enqueueQuiet: (due) => muster.enqueue(quiet, { due }, { tenant: "quiet" }),
});
