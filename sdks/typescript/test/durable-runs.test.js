// Runs that stay on their worker. The test kit cannot show these, because no wait of a handler completes while it runs.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { defineJob } from "muster-jobs";
import { testJob } from "muster-jobs/testing";
import { Scope } from "../dist/client/scope.js";
import { now } from "../dist/core/time.js";
import { MemoryBackend, PLAIN } from "../dist/testing/memory.js";
import { Attempt } from "../dist/worker/attempt.js";
import { LateCalls } from "../dist/worker/steps/late.js";

const HOUR = 3_600_000;
const parent = defineJob("parent");
const nothing = () => {};

async function turns(count) {
  for (let turn = 0; turn < count; turn++) await setImmediate();
}

/** Runs a handler once against a cluster whose timers complete when the run polls, or requests them again. */
async function run(handler, timeline = [], featureLevel = 6, warn = assert.fail) {
  const log = [...timeline];
  const timers = [];
  let longestResponse = 0;
  const complete = (record) => log.push({ state: "STEP_STATE_SUCCEEDED", ...record, position: log.length + 1 });
  const scope = new Scope(new MemoryBackend(), PLAIN, [], "default");
  scope.backend.call = async (_, { step, error, steps = [], wait, afterPosition }) => {
    await setImmediate();
    if (step) complete({ name: step.name, type: "STEP_TYPE_FUNCTION", ...(error && { state: "STEP_STATE_FAILED" }) });
    assert.ok(featureLevel === 6 || !wait);
    const isPoll = wait || timers.some(({ name }) => name === steps[0]?.name);
    if (isPoll) timers.splice(0).forEach(complete);
    const opened = isPoll ? [] : steps.map(({ name }) => ({ name, type: "STEP_TYPE_TIMER" }));
    timers.push(...opened);
    longestResponse = Math.max(longestResponse, log.length - afterPosition);
    const pending = opened.map((timer) => ({ ...timer, state: "STEP_STATE_PENDING" }));
    return { position: log.length, steps: [...pending, ...log.slice(afterPosition)] };
  };
  const host = { lingering: new Set(), hasFreeSlot: () => false, note: nothing, poll: nothing, warn };
  const job = {
    id: "01900000-0000-7000-8000-000000000001",
    kind: "parent",
    fence: 1n,
    metadata: {},
    steps: [],
    timeline,
    payload: { data: Buffer.from("1"), contentType: "application/json" },
    leasedAt: now(),
    timeout: HOUR,
    deadline: now() + HOUR,
    featureLevel,
    rare: { linger: HOUR },
  };
  const outcome = await new Attempt(job, scope, host).run({ job: parent, handler: (_, each) => handler(each) }, []);
  return { ...outcome, longestResponse };
}

test("a child with failOnTimeout fails the attempt below feature level 6", async () => {
  const handler = (job) => job.onSuccess(parent, 1, { failOnTimeout: true });
  assert.match((await run(handler, [], 0)).error.message, /failOnTimeout needs release 0.5/);
});

for (const type of ["continued", "succeeded"])
  test(`a run that has ${type} delivers no signal while its last function finishes`, async () => {
    const signal = { name: "item", signalNumber: 1, type: "STEP_TYPE_SIGNAL", state: "STEP_STATE_SUCCEEDED" };
    let received = false;
    const handler = (job) => {
      void job.step("slow", () => turns(20));
      void turns(5).then(async () => (received = await job.receive("item")));
      return type === "continued" ? job.continueWith(2) : 2;
    };
    const outcome = await run(handler, [{ ...signal, position: 1, openedAt: "2020-01-01T00:00:00Z" }]);
    assert.deepEqual([outcome.type, outcome.readSignals, received], [type, [], false]);
  });

test("a late call of middleware does not hide a late call of the handler", (t) => {
  const amend = t.mock.fn();
  const layers = { isActive: true, release: nothing };
  const late = new LateCalls({ job: { featureLevel: 6, timeout: HOUR }, host: { amend }, layers }, { time: 1000 });
  late.start({ suspension: { steps: [], count: 1 } });
  late.note();
  assert.equal(amend.mock.callCount(), 0);
  layers.isActive = false;
  late.note();
  assert.equal(amend.mock.callCount(), 1);
});

test("the next try in the same run reuses the results of nested steps", async () => {
  const calls = [];
  const { type } = await run((job) => {
    const charge = async () => {
      const rate = () => job.step("rate", () => calls.push("rate"));
      assert.equal(await rate(), 1);
      if (calls.push("charge") === 2) throw new Error("busy");
    };
    const slow = () => turns(20).then(() => calls.push("slow"));
    return job.step("pay", () => Promise.all([job.step("slow", slow), job.step("charge", charge)]), { attempts: 2 });
  });
  assert.deepEqual([type, calls], ["succeeded", ["rate", "charge", "slow", "charge"]]);
});

test("a failed try keeps only the follow-up jobs of stored steps", async () => {
  let tries = 0;
  const handler = (job) => {
    const pay = async () => {
      job.onSuccess(defineJob("receipt"), 1);
      if (tries++ > 0) return;
      await job.step("reserve", () => job.onSuccess(defineJob("release"), 1));
      throw new Error("busy");
    };
    return job.step("pay", pay, { attempts: 2 });
  };
  const { children } = await run(handler, [], 6, nothing);
  assert.deepEqual(
    children.map(({ kind }) => kind),
    ["release", "receipt"],
  );
});

test("a step is tried again while another function awaits it", async () => {
  const handler = (job) => {
    let tries = 0;
    const paid = job.step("pay", () => assert.ok(tries++), { attempts: 2 });
    return job.step("ship", () => paid);
  };
  for (const featureLevel of [0, 6]) assert.equal((await run(handler, [], featureLevel)).type, "succeeded");
  assert.equal((await testJob(parent, (_, job) => handler(job), {})).outcome, "succeeded");
});

test("concurrent steps are stored with recent positions", async () => {
  const { type, longestResponse } = await run((job) =>
    Promise.all(Array.from({ length: 100 }, (_, index) => job.step(`item-${index}`, nothing))),
  );
  assert.ok(type === "succeeded" && longestResponse <= 32, `${type}, ${longestResponse} records`);
});

for (const ordered of [true, false])
  test(`the timeout of a loser ${ordered ? "is skipped" : "applies if release 0.4 opened it"}`, async () => {
    const opened = { state: "STEP_STATE_SUCCEEDED", openedAt: "2020-01-01T00:00:00Z" };
    const signal = { ...opened, name: "ok", type: "STEP_TYPE_SIGNAL" };
    const handler = async (job) => {
      await job.race([job.receive("ok", { timeout: "2h" }), job.sleepFor("nudge", "1h")]);
      await job.receive("ok");
    };
    const { readSignals } = await run(handler, [
      { ...opened, name: "nudge", type: "STEP_TYPE_TIMER", position: 2 },
      { ...signal, signalNumber: 1, position: 3, state: "STEP_STATE_TIMED_OUT", ordered },
      { ...signal, signalNumber: 2, position: 4 },
    ]);
    assert.deepEqual(readSignals, ordered ? [{ name: "ok", signalNumber: 2 }] : []);
  });
