// A no-op job for the TypeScript SDK. The argument is `work` or a number of jobs to enqueue.

import { defineJob, Muster } from "../../../sdks/typescript/dist/index.js";

const noop = defineJob("noop", {});
const muster = new Muster();

if (process.argv[2] === "work") {
  await muster
    .worker({ concurrency: 100, prefetch: 400 })
    .handle(noop, async () => {})
    .run();
} else {
  await muster.enqueueMany(Array.from({ length: Number(process.argv[2]) }, () => noop.with({})));
}
