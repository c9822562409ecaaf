import assert from "node:assert/strict";
import { test } from "node:test";
import { defineJob, InvalidArgumentError, Keyring, Muster, Snooze } from "muster-jobs";
import { Watcher } from "muster-jobs/browser";
import { TestMuster } from "muster-jobs/testing";
import { z } from "zod";
import "./support.js";

const job = defineJob("job");
const naming =
  (field, pattern = /./) =>
  (error) => {
    assert.ok(error instanceof InvalidArgumentError, error);
    assert.equal(error.field, field);
    assert.match(error.message, pattern);
    return true;
  };

test("input that JSON would lose is rejected before anything is enqueued", async () => {
  const muster = new TestMuster();
  const circular = {};
  circular.self = circular;
  let deep = [];
  for (let depth = 0; depth < 100_000; depth++) deep = [deep];
  const values = [
    1n,
    NaN,
    Infinity,
    () => {},
    Symbol("s"),
    new Map(),
    new Set(),
    new Error("e"),
    Promise.resolve(),
    Buffer.of(1),
    new Date(NaN),
    circular,
    deep,
  ];
  for (const value of values)
    await assert.rejects(muster.enqueue(job, { value }), naming("input", /cannot be serialised as JSON/));
  await assert.rejects(muster.enqueueMany([job.with(1), job.with(2n)]), naming("jobs[1].input", /is a bigint/));
  assert.deepEqual(muster.enqueued(), []);
});

test("schemas check the input as the worker will receive it", async () => {
  const muster = new TestMuster();
  await assert.rejects(
    muster.enqueue(defineJob("a", { input: z.object({ at: z.date() }) }), { at: new Date() }),
    naming("input.at"),
  );
  const positive = defineJob("b", { input: z.number().refine(async (value) => value > 0, "must be positive") });
  await assert.rejects(muster.enqueue(positive, -1), naming("input", /must be positive/));
  await assert.rejects(muster.enqueueMany([positive.with(1), positive.with(-1)]), naming("input"));
  assert.deepEqual(muster.enqueued(), []);
});

test("an invalid option names the field, the value and the limit", async () => {
  const muster = new TestMuster();
  const cases = [
    [{ maxAttempts: 0 }, "maxAttempts", /from 1 to 1000, got 0$/],
    [{ attempts: 3 }, "options", /maxAttempts.*got 'attempts'$/],
    [{ timeout: "soon" }, "timeout", /from 1ms to 31d, got 'soon'$/],
    [{ delay: NaN }, "delay"],
    [{ delay: 1, runAt: new Date() }, "delay", /runAt/],
    [{ runAt: new Date(NaN) }, "runAt"],
    [{ priority: "constructor" }, "priority", /critical, high/],
    [{ queue: "a b" }, "queue"],
    [{ queue: null }, "queue"],
    [{ id: "17" }, "id"],
    [{ key: "é".repeat(129) }, "key", /256 bytes, got 258$/],
    [{ key: "\ud800" }, "key", /surrogate/],
    [{ metadata: { count: 1 } }, "metadata.count"],
    [{ metadata: new Map() }, "metadata"],
    [{ tags: ["a,b"] }, "tags"],
    [{ backoff: { type: "fixed", cap: 1 } }, "backoff"],
    [{ onCancel: job.with(1, { key: "k" }) }, "key", /onCancel/],
  ];
  for (const [options, field, pattern] of cases)
    await assert.rejects(muster.enqueue(job, {}, options), naming(field, pattern));
  await assert.rejects(muster.enqueue("job", {}), naming("job", /defineJob/));
  await assert.rejects(muster.runWorkflow({ a: { run: job.with(1), after: ["b"] } }), naming("jobs.a.after"));
  await assert.rejects(muster.schedules.set("s", job.with(1), {}), naming("options", /cron and every/));
  assert.deepEqual(muster.enqueued(), []);
});

test("definitions, clients and workers are checked when they are created", () => {
  assert.throws(() => defineJob("a kind"), naming("kind"));
  assert.throws(() => defineJob("kind", { input: {} }), naming("input", /Standard Schema/));
  assert.throws(() => new Muster({ address: "ftp://node" }), naming("address"));
  assert.throws(
    () => new Muster({ address: "node.invalid:7001", key: "mst_secret" }),
    naming("address", /unencrypted/),
  );
  assert.throws(() => new Muster({ tls: { ca: "ca.pem" } }), naming("tls.ca", /PEM/));
  assert.throws(() => new TestMuster().worker({ concurrency: 1.5 }), naming("concurrency"));
  for (const reconnectGrace of [-1, "11m", "soon"])
    assert.throws(() => new TestMuster().worker({ reconnectGrace }), naming("reconnectGrace"));
  assert.throws(
    () =>
      new TestMuster()
        .worker()
        .handle(job, () => {})
        .handle(job, () => {}),
    naming("job", /already/),
  );
  assert.throws(() => new Snooze("later"), naming("delay"));
});

test("an error about a keyring does not quote it", () => {
  for (const text of ["secret", '{"current":"1","keys":{"1":"secret"},"digest":"secret"}']) {
    assert.throws(
      () => Keyring.parse(text),
      (error) => naming("keyring")(error) && !error.message.includes("secret"),
    );
  }
});

test("invalid builds, debug options and token options are rejected", async () => {
  const muster = new TestMuster();
  const full = Object.fromEntries(Array.from({ length: 16 }, (_, index) => [`key${index}`, ""]));
  for (const build of ["", "x".repeat(129), 7]) assert.throws(() => muster.worker({ build }), naming("build"));
  assert.throws(() => muster.worker({ build: "v2", labels: full }), naming("labels", /16 items, got 17/));
  await assert.rejects(muster.enqueue(job, {}, { debug: "yes" }), naming("debug"));
  await assert.rejects(muster.enqueue(job, {}, { debug: true, metadata: full }), naming("metadata"));
  const handle = await muster.enqueue(job, {});
  await assert.rejects(handle.watchToken({ ttl: "25h" }), naming("ttl", /from 1s to 1d/));
  await assert.rejects(handle.watchToken({ allowCancel: 1 }), naming("allowCancel"));
});

test("a backoff list needs 1 to 100 delays of at most 31 days", () => {
  const define = (delays) => () => defineJob("listed", { backoff: { type: "list", delays } });
  for (const delays of [undefined, [], Array(101).fill(0)]) assert.throws(define(delays), naming("backoff.delays"));
  for (const delay of [-1, "32d", "soon"]) assert.throws(define([0, delay]), naming("backoff.delays[1]"));
  assert.doesNotThrow(define(Array(100).fill("31d")));
});

test("the browser helper rejects invalid options without showing the token", () => {
  const valid = { address: "https://muster.example.com/prefix/", token: "mwt_a" };
  assert.ok(new Watcher(valid));
  for (const [field, value] of [
    ["address", []],
    ["address", "muster.example.com:7001"],
    ["token", "mst_secret"],
    ["interval", 0],
    ["timeout", "60s"],
    ["renewToken", "mwt_b"],
  ]) {
    const message = new RegExp(`^${field}: expected (?!.*secret)`);
    assert.throws(() => new Watcher({ ...valid, [field]: value }), { name: "TypeError", message });
  }
  assert.throws(() => new Watcher({ ...valid, renew() {} }), /only the options/);
});
