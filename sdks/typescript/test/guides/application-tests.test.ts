// The examples of the manual's testing guide.

import assert from "node:assert/strict";
import { once } from "node:events";
import { beforeEach, test } from "node:test";
import { defineJob, Muster } from "muster-jobs";
import { testJob } from "muster-jobs/testing";
import { TestMuster } from "muster-jobs/testing";
import { withTestServer } from "muster-jobs/testing";

const charge = defineJob<{ order: number; cents: number }, string>("order.charge");
const sendReceipt = defineJob<{ order: number }>("receipt.send");
const payments = new Set<string>();
beforeEach(() => payments.clear());

async function pay(cents: number, idempotencyKey: string) {
  if (cents === 0) throw new Error("The card is declined");
  payments.add(idempotencyKey);
  return "payment-17";
}

const checkout = (muster: Muster, order: number) =>
  muster.enqueue(charge, { order, cents: 950 });
const worker = new Muster().worker().handle(sendReceipt, () => {});

worker.handle(charge, async ({ order, cents }, job) => {
  const payment = await job.step("pay", () => pay(cents, `order-${order}`));
  job.onSuccess(sendReceipt, { order });
  return payment;
});

test("charge", async () => {
  const run = await testJob(charge, worker, { order: 17, cents: 950 });
  assert.deepEqual(run.steps, { pay: "payment-17" });
  assert.equal(run.children[0]?.kind, "receipt.send");
});

test("recorder", async () => {
  const muster = new TestMuster();
  await checkout(muster, 17);
  muster.assertEnqueued(charge, { order: 17 });
  await muster.drain(worker);
  assert.equal(payments.size, 1);
});

// With Vitest or Jest, also raise the test's timeout.
test(
  "checkout",
  withTestServer(async (server) => {
    server.work(worker);
    const job = await server.muster.enqueue(charge, { order: 17, cents: 950 });
    await server.drain();
    assert.equal((await job.get()).state, "succeeded");
  }),
);

test(
  "time travel",
  withTestServer(async (server) => {
    server.work(worker);
    // Every attempt fails.
    const job = await server.muster.enqueue(charge, { order: 17, cents: 0 });
    await server.advance("1d");
    const { state, attempts } = await job.get();
    assert.deepEqual([state, attempts], ["dead", 20]);
  }),
);

test(
  "timeout",
  withTestServer(async (server) => {
    const hang = defineJob("hang", { timeout: "1m", maxAttempts: 1 });
    server.work(
      server.muster.worker().handle(hang, (_, job) => once(job.signal, "abort")),
    );
    const job = await server.muster.enqueue(hang, {});
    await server.advance("2m", { patience: "200ms" });
    assert.equal((await job.get()).history[0]?.end, "timedOut");
  }),
);

test(
  "fault",
  withTestServer(async (server) => {
    server.work(worker);
    await server.inject({
      type: "workerCrash",
      job: charge,
      step: "pay",
      stored: false,
    });
    const job = await server.muster.enqueue(charge, { order: 17, cents: 950 });
    await server.drain();
    assert.equal((await job.get()).crashes, 1);
    assert.equal(payments.size, 1); // The step ran twice, with the same idempotency key.
  }),
);
