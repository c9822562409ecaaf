// A worker module for the tests that need a separate process.

import { once } from "node:events";
import { defineJob, Muster } from "muster-jobs";

const { PREFIX, DRAIN_TIMEOUT = "90s", SESSION_TTL = "60s" } = process.env;
const job = (name) => defineJob(`${PREFIX}.${name}`);

export default new Muster({ timeout: "90s" })
  .worker({ concurrency: 3, prefetch: 1, drainTimeout: DRAIN_TIMEOUT, sessionTtl: SESSION_TTL })
  .handle(job("finishes"), async () => {
    const released = once(process, "SIGUSR2");
    console.log("started finishes");
    await released;
    return "finished";
  })
  .handle(job("obeys"), async (_, { signal }) => {
    console.log("started obeys");
    await once(signal, "abort");
    console.log(`stopped: ${signal.reason.reason}`);
    throw signal.reason;
  })
  .handle(job("hangs"), () => {
    console.log("started hangs");
    return new Promise(() => {});
  })
  .handle(job("blocks"), (_, { progress, throwIfStopped }) => {
    // It never returns to the event loop. Progress counts milliseconds.
    const started = performance.now();
    for (;;) {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50);
      progress(performance.now() - started);
      throwIfStopped();
    }
  });
