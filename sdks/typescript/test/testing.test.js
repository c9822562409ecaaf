import assert from "node:assert/strict";
import { test } from "node:test";
import { defineJob, JobFailedError, Permanent, Snooze } from "muster-jobs";
import { testJob, TestMuster } from "muster-jobs/testing";
import { z } from "zod";
import "./support.js";

const receipt = defineJob("receipt", { queue: "mail" });
const charge = defineJob("charge", { input: z.object({ order: z.number() }) });

async function handler({ order }, job) {
  const payment = await job.step("pay", () => job.state.pay(order));
  job.progress(1, 2);
  job.log("paid %d", order);
  job.checkpoint("paid");
  job.onSuccess(receipt, { order }, { delay: "1m" });
  if (job.attempt === 1 && order === 13) throw new Error("unlucky");
  return payment;
}

test("testJob reports what an attempt did, and replays steps in a retry", async (t) => {
  const state = { pay: t.mock.fn((order) => `payment-${order}`) };
  const first = await testJob(charge, handler, { order: 13 }, { state });
  assert.deepEqual(
    [first.outcome, first.error.message, first.children, first.logs, first.checkpoint],
    ["failed", "unlucky", [], ["paid 13"], "paid"],
  );
  assert.deepEqual(
    [first.steps, first.progress],
    [{ pay: "payment-13" }, [{ done: 1, total: 2, unit: "", message: "" }]],
  );
  const second = await testJob(charge, handler, { order: 13 }, { state, attempt: 2, steps: first.steps });
  assert.deepEqual([second.outcome, second.result, state.pay.mock.callCount()], ["succeeded", "payment-13", 1]);
  assert.deepEqual(
    second.children.map(({ kind, input, options }) => [kind, input, options]),
    [["receipt", { order: 13 }, { queue: "mail", delay: "1m" }]],
  );
});

test("testJob supplies the context and applies the worker's rules", async () => {
  const options = {
    checkpoint: 3,
    parents: { a: { result: 4 } },
    event: { name: "e", payload: 5 },
    enqueue: { metadata: { m: "6" } },
  };
  const read = await testJob(
    receipt,
    (_, job) => [job.resume(), job.parents.a.result, job.event.payload, job.metadata.m],
    {},
    options,
  );
  assert.deepEqual(read.result, [3, 4, 5, "6"]);
  const outcome = async (...args) => (await testJob(...args)).outcome;
  assert.equal(await outcome(charge, handler, { order: "13" }), "permanent");
  assert.equal(await outcome(receipt, () => Promise.reject(new Snooze("1h")), {}), "snoozed");
  assert.equal(
    await outcome(receipt, (_, job) => job.throwIfStopped(), {}, { signal: AbortSignal.abort() }),
    "cancelled",
  );
  assert.equal(await outcome(receipt, (_, job) => job.checkpoint("x".repeat(65_536)), {}), "permanent");
  assert.equal(
    await outcome(receipt, (_, { step }) => Promise.all([step("a", () => 1), step("a", () => 2)]), {}),
    "permanent",
  );
  assert.equal((await testJob(receipt, (_, job) => job.extendBatch([receipt.with(8)]), {})).batchJobs[0].input, 8);
});

test("TestMuster records enqueues and asserts on them", async () => {
  const muster = new TestMuster();
  await muster.enqueue(receipt, { order: 1, to: "a" }, { key: "r1" });
  assert.equal((await muster.enqueue(receipt, { order: 1, to: "a" }, { key: "r1" })).existed, true);
  assert.equal(muster.assertEnqueued(receipt, { order: 1 }, { queue: "mail" }).input.to, "a");
  assert.throws(() => muster.assertEnqueued(receipt, { order: 2 }), {
    name: "AssertionError",
    message: /order: 2[^]*order: 1/,
  });
  assert.throws(() => muster.assertNotEnqueued(receipt), { name: "AssertionError" });
  muster.assertNotEnqueued(charge);
  muster.clear();
  assert.deepEqual(muster.enqueued(), []);
  await assert.rejects(muster.openBatch(), /does not support OpenBatch/);
  await assert.rejects(
    muster
      .worker()
      .handle(receipt, () => {})
      .run(),
    /has no cluster/,
  );
});

test("TestMuster runs jobs and their children on demand or inline", async () => {
  const muster = new TestMuster();
  const worker = muster
    .worker({ state: { pay: () => "paid" } })
    .handle(charge, handler)
    .handle(receipt, ({ order }) => {
      if (order < 0) throw new Permanent("no such order");
    });
  const job = await muster.enqueue(charge, { order: 1 });
  assert.deepEqual(
    (await muster.drain(worker)).map(({ kind, outcome }) => [kind, outcome]),
    [
      ["charge", "succeeded"],
      ["receipt", "succeeded"],
    ],
  );
  assert.equal(await job.result(), "paid");
  muster.runInline(worker);
  await assert.rejects((await muster.enqueue(receipt, { order: -1 })).result({ timeout: "10s" }), JobFailedError);
});
