// The examples of the README and the TypeScript reference.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { defineJob, Muster } from "muster-jobs";
import { withTestServer } from "muster-jobs/testing";

const charge = defineJob<{ order: number }, string>("order.charge");
const database = { charge: async ({ order }: { order: number }) => `payment-${order}` };
const timed: string[] = [];
const metrics = {
  time: (kind: string, run: () => Promise<unknown>) =>
    run().finally(() => timed.push(kind)),
};
const muster = new Muster();

const worker = muster
  .worker({ concurrency: 50, state: { database } })
  .use((job, next) => metrics.time(job.kind, next))
  .handle(charge, (input, { state }) => state.database.charge(input));

export default worker;

test(
  "middleware and state",
  withTestServer(async (server) => {
    server.work(worker);
    const job = await server.muster.enqueue(charge, { order: 17 });
    assert.deepEqual([await job.result(), timed], ["payment-17", ["order.charge"]]);
  }),
);

test(
  "the README's producer",
  withTestServer(async (server) => {
    server.work(
      muster
        .worker()
        .handle(defineJob<{ name: string }>("greet"), ({ name }) => `Hello, ${name}!`),
    );
    const program = fileURLToPath(new URL("readme.js", import.meta.url));
    const { stdout } = await promisify(execFile)(process.execPath, [program], {
      env: { MUSTER_ADDRESS: server.address },
    });
    assert.equal(stdout, "Hello, Ada!\n");
  }),
);
