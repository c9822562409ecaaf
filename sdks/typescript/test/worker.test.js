import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import { defineJob, Muster, Permanent, Retry, Snooze, Throttled } from "muster-jobs";
import { z } from "zod";
import { Cluster, exec, path, QUIET, run, startWorker, until, WAIT } from "./support.js";

describe("worker", { concurrency: 4 }, () => {
  let cluster, muster;
  before(async () => {
    cluster = await Cluster.start();
    muster = new Muster({ address: cluster.address, timeout: "90s" });
  });
  after(() => cluster.stop());
  const worker = (options) => muster.worker({ logger: QUIET, sessionTtl: "60s", ...options });
  const finish = async (job, input, options) => (await muster.enqueue(job, input, options)).wait(WAIT);
  const ends = (info) => info.history.map((attempt) => attempt.end);
  const spawnWorker = (t, PREFIX, env) =>
    startWorker(t, "handlers.js", { MUSTER_ADDRESS: cluster.address, PREFIX, ...env });

  test("a handler that blocks the event loop keeps its session, reports progress and sees a cancellation", async (t) => {
    spawnWorker(t, "block", { SESSION_TTL: "4s" });
    const handle = await muster.enqueue(defineJob("block.blocks"), {});
    await until(
      "the handler has blocked for longer than the session TTL",
      async () => (await handle.get()).progress?.done > 6000,
    );
    assert.equal(await handle.cancel(), "running");
    assert.deepEqual(ends(await handle.wait(WAIT)), ["cancelled"]);
  });

  test("SIGTERM hands back unstarted jobs and lets running jobs finish", async (t) => {
    const job = defineJob("drain.finishes");
    const running = await muster.enqueue(job, {}, { slots: 3 });
    const child = spawnWorker(t, "drain");
    await child.printed("started finishes");
    const prefetched = await muster.enqueue(job, {});
    await until("the second job is leased", async () => (await prefetched.get()).state === "running");
    child.kill("SIGTERM");
    await until("the second job is handed back", async () => (await prefetched.get()).state !== "running");
    child.kill("SIGUSR2");
    assert.equal(await running.result(WAIT), "finished");
    assert.equal(await child.exited, 0);
    assert.deepEqual(ends(await prefetched.get()), ["handedBack"]);
  });

  for (const [name, env, signals] of [
    ["the drain timeout", { DRAIN_TIMEOUT: "100ms" }, 1],
    ["a second signal", {}, 2],
  ]) {
    test(`${name} hands running jobs back without counting the attempt`, async (t) => {
      const prefix = `preempt${signals}`;
      const jobs = await muster.enqueueMany(["obeys", "hangs"].map((kind) => defineJob(`${prefix}.${kind}`).with({})));
      const child = spawnWorker(t, prefix, env);
      await Promise.all([child.printed("started obeys"), child.printed("started hangs")]);
      child.kill("SIGTERM");
      await child.printed("Shutting down");
      if (signals === 2) child.kill("SIGINT");
      assert.equal(await child.exited, 0);
      assert.match(child.output, /stopped: shutdown/);
      for (const job of jobs) {
        const info = await until("the job is handed back", () =>
          job.get().then((value) => value.state !== "running" && value),
        );
        // The job can be leased to the closing session again, which hands it back once more.
        assert.deepEqual([[...new Set(ends(info))], info.attempts, info.crashes], [["handedBack"], 0, 0]);
      }
    });
  }

  test("errors map to outcomes", async (t) => {
    class GatewayError extends Error {}
    const errors = {
      plain: () => new GatewayError("down"),
      text: () => "just text",
      permanent: () => new Permanent("never"),
      retry: () => new Retry("later", { after: 1 }),
      snooze: () => new Snooze(1),
      throttled: () => new Throttled("api", { after: 1 }),
    };
    const job = defineJob("errors", { backoff: { type: "fixed", delay: 0 } });
    const thrown = new Set();
    void run(
      t,
      worker().handle(job, (name) => {
        if (!thrown.has(name) && thrown.add(name)) throw errors[name]();
      }),
    );
    const options = { retry: { backoff: { type: "fixed", delay: "1h" } }, throttled: { limitKeys: ["api"] } };
    const infos = await Promise.all(Object.keys(errors).map((name) => finish(job, name, options[name])));
    assert.deepEqual(
      infos.map(({ state, attempts, history: [first] }) => [
        state,
        attempts,
        first.end,
        first.error.class,
        first.error.message,
      ]),
      [
        ["succeeded", 2, "failed", "GatewayError", "down"],
        ["succeeded", 2, "failed", "Error", "just text"],
        ["dead", 1, "failed", "Permanent", "never"],
        ["succeeded", 2, "failed", "Retry", "later"],
        ["succeeded", 1, "snoozed", "Snooze", "Snoozed by the handler"],
        ["succeeded", 1, "throttled", "Throttled", "Throttled by api"],
      ],
    );
  });

  test("stack traces include causes, and long ones are truncated in the middle", async (t) => {
    const job = defineJob("traces", { maxAttempts: 1 });
    function chargeCard(length) {
      throw new Error("é".repeat(length), { cause: new RangeError("the root cause") });
    }
    void run(t, worker().handle(job, chargeCard));
    const [short, long] = await Promise.all([finish(job, 1), finish(job, 20_000)]);
    assert.match(short.error.details, /^Error: é\n +at .*chargeCard [^]*\nCaused by: RangeError: the root cause\n/);
    assert.match(long.error.details, /^Error: é+\n\[\.{3} \d+ bytes truncated \.{3}\]\né+\n[^]*the root cause/);
    assert.ok(Buffer.byteLength(long.error.details) <= 16_384);
  });

  test("an invalid payload or result fails only that job, permanently", async (t) => {
    const results = { large: "x".repeat(270_000), bigint: 1n, number: 1, fine: "fine" };
    const job = defineJob("invalid", { input: z.object({ result: z.string() }), output: z.string() });
    void run(
      t,
      worker().handle(job, ({ result }) => results[result]),
    );
    const raw = async (payload) =>
      muster.job((await cluster.call("JobService/Enqueue", { job: { kind: "invalid", payload } })).job.id).wait(WAIT);
    const cases = [
      [raw({ json: { result: 5 } }), /^InvalidPayload: input\.result: .*expected string/],
      [raw({ data: btoa("{oops"), contentType: "application/json" }), /^InvalidPayload: input: is not valid JSON/],
      [
        raw({ data: btoa("not a zstd frame at all"), encoding: "ENCODING_ZSTD" }),
        /^InvalidPayload: input: cannot be decompressed/,
      ],
      [finish(job, { result: "large" }), /^ResultTooLarge: The result has 270002 bytes; the limit is 262144$/],
      [finish(job, { result: "bigint" }), /^Encode: result: cannot be serialised/],
      [finish(job, { result: "number" }), /^Encode: result: .*expected string/],
    ];
    for (const [pending, expected] of cases) {
      const { state, attempts, error } = await pending;
      assert.deepEqual([state, attempts], ["dead", 1]);
      assert.match(`${error.class}: ${error.message}`, expected);
    }
    // A Zstandard frame with one raw block.
    const json = Buffer.from('{"result":"fine"}');
    const frame = Buffer.concat([
      Buffer.of(0x28, 0xb5, 0x2f, 0xfd, 0x20, json.length, (json.length << 3) | 1, 0, 0),
      json,
    ]);
    assert.equal(
      (await raw({ data: frame.toString("base64"), contentType: "application/json", encoding: "ENCODING_ZSTD" }))
        .result,
      "fine",
    );
  });

  test("a retry skips completed steps, resumes from the checkpoint and enqueues children once", async (t) => {
    const job = defineJob("resumable", { backoff: { type: "fixed", delay: 0 } });
    let payments = 0;
    void run(
      t,
      worker().handle(job, async (_, { step, checkpoint, resume, onSuccess, attempt }) => {
        const payment = await step("pay", () => ++payments);
        onSuccess(defineJob("resumable.child"), attempt);
        if (attempt > 1) return [payment, resume()];
        checkpoint({ page: 3 });
        throw new Error("interrupted");
      }),
    );
    const info = await finish(job, {});
    assert.deepEqual([info.result, payments], [[1, { page: 3 }], 1]);
    const { jobs } = await cluster.call("JobService/ListJobs", { parent: info.id });
    assert.deepEqual(await Promise.all(jobs.map(async ({ id }) => (await muster.job(id).get()).input)), [2]);
  });

  test("middleware wraps handlers in order, and state and logs are available to both", async (t) => {
    const traced = new Muster({
      address: cluster.address,
      timeout: "90s",
      middleware: [({ options }) => ({ ...options, metadata: { trace: "t1" } })],
    });
    const job = defineJob("layers");
    const layer = (name) => async (context, next) => {
      context.log("%s sees %s", name, context.metadata.trace);
      return `${name}(${await next()})`;
    };
    void run(
      t,
      worker({ state: { value: 7 }, captureConsole: true })
        .use(layer("outer"))
        .use(layer("inner"))
        .handle(job, async (_, { state }) => {
          await Promise.resolve();
          console.info("from console\nsecond line");
          return state.value;
        }),
    );
    const info = await (await traced.enqueue(job, {})).wait(WAIT);
    assert.equal(info.result, "outer(inner(7))");
    assert.deepEqual(
      info.history[0].log.map((line) => line.text),
      ["outer sees t1", "inner sees t1", "from console", "second line"],
    );
  });

  test("jobs are routed by version, and binary and large payloads arrive intact", async (t) => {
    const [one, two] = [1, 2].map((version) => defineJob("versions", { version, queue: "versions" }));
    void run(
      t,
      worker({ queues: ["versions"] })
        .handle(one, (input) => [...input])
        .handle(two, (input) => input.length)
        .handleAny((_, { kind }) => kind),
    );
    const gap = worker()
      .handle(one, () => {})
      .handle(two, () => {}, { versions: [3, 9] });
    await assert.rejects(gap.run(), /none for version 2$/);
    assert.deepEqual((await finish(one, Uint8Array.of(0, 255))).result, [0, 255]);
    assert.equal((await finish(two, "é".repeat(400_000))).result, 400_000);
    assert.equal((await finish(defineJob("other", { queue: "versions" }))).result, "other");
  });

  test("after a timeout, the next attempt waits until the earlier handler has returned", async (t) => {
    const job = defineJob("overlap", { timeout: "3s", backoff: { type: "fixed", delay: 0 } });
    const events = [];
    void run(
      t,
      worker().handle(job, async (_, { id, attempt, signal }) => {
        events.push("start");
        if (events.length > 1) return attempt;
        await once(signal, "abort");
        await until("the job is leased again", async () => (await muster.job(id).get()).attempts > attempt);
        events.push(`end: ${signal.reason.reason}`);
        return "too late";
      }),
    );
    const info = await finish(job, {});
    assert.deepEqual(events.slice(0, 2), ["start", "end: leaseLost"]);
    assert.equal(info.result, info.attempts);
  });

  test("concurrency is limited, and every job runs once", async (t) => {
    const job = defineJob("many");
    const seen = [];
    let [running, most] = [0, 0];
    const instance = worker({ concurrency: 8, prefetch: 24 }).handle(job, async (index) => {
      most = Math.max(most, ++running);
      await new Promise(setImmediate);
      running--;
      seen.push(index);
    });
    const all = Array.from({ length: 300 }, (_, index) => index);
    const jobs = await Promise.all(all.map((index) => muster.enqueue(job, index)));
    const done = run(t, instance);
    await until("all jobs have run", () => seen.length === all.length);
    await muster.job(jobs[seen.at(-1)].id).wait(WAIT);
    await instance.stop();
    assert.deepEqual([seen.toSorted((a, b) => a - b), most, (await done).succeeded], [all, 8, all.length]);
  });

  test("a group handler receives full groups at once, and gives each job its own outcome", async (t) => {
    const job = defineJob("grouped", { input: z.string(), maxAttempts: 1 });
    const inputs = [5, "succeed", "fail", "forget", "succeed", "throw", "throw"];
    const requests = inputs.map((input) => defineJob(job.kind, job.options).with(input));
    const handles = await muster.enqueueMany(requests, { atomic: true });
    const sizes = [];
    const handler = (jobs) => {
      sizes.push(jobs.length);
      for (const { input, context, succeed, fail } of jobs) {
        if (input === "throw") throw new RangeError("the whole group");
        if (input === "succeed") succeed(context.id);
        if (input === "fail") fail(new Permanent("one job"));
      }
    };
    void run(t, worker().handleGroup(job, handler, { size: 3, wait: "1m" }));
    const infos = await Promise.all(handles.map((handle) => handle.wait(WAIT)));
    assert.deepEqual(
      infos.map(({ id, result, error }) => error?.class ?? result === id),
      ["InvalidPayload", true, "Permanent", "NoOutcome", true, "RangeError", "RangeError"],
    );
    assert.deepEqual(sizes, [3, 3]);
  });

  test("a group that is not full runs after its wait", async (t) => {
    const job = defineJob("partial");
    const handler = (jobs) => jobs.forEach(({ succeed }) => succeed(jobs.length));
    void run(t, worker().handleGroup(job, handler, { size: 100, wait: 10 }));
    assert.equal((await finish(job, {})).result, 1);
    assert.throws(() => worker().handleGroup(job, handler, { size: 0, wait: 10 }), { field: "size" });
  });

  test("a worker that an operator drains can stop by itself", async (t) => {
    const done = run(
      t,
      worker({ name: "drained", stopWhenDrained: true }).handle(defineJob("drained"), () => {}),
    );
    const find = async () =>
      (await cluster.call("WorkerService/ListWorkers")).workers?.find(({ name }) => name === "drained");
    await cluster.call("WorkerService/DrainWorker", {
      sessionId: (await until("the worker is connected", find)).sessionId,
    });
    assert.equal((await done).reconnects, 0);
  });

  test("a drained worker stops during an outage", async (t) => {
    const other = await Cluster.start();
    t.after(() => other.stop());
    const [client, job, lines] = [new Muster({ address: other.address, timeout: "90s" }), defineJob("outage"), []];
    const log = (line) => lines.push(line);
    const options = { name: "outage", stopWhenDrained: true, drainTimeout: 0, logger: { info: log, warn: log } };
    const handler = async () => {
      await other.cli("worker", "drain", "outage");
      await until("the worker is drained", () => lines.join().includes("An operator drained"));
      await other.nodes[0].destroy();
    };
    await client.enqueue(job, {});
    let stopped = false;
    void run(t, client.worker(options).handle(job, handler)).then(() => (stopped = true));
    await until("the worker has stopped", () => stopped);
    assert.match(lines.join(), /Exiting before the cluster has confirmed every report/);
  });

  test("the command exits with an error if the cluster rejects the worker", async (t) => {
    const child = spawnWorker(t, "rejected", { MUSTER_TENANT: "missing" });
    assert.equal(await child.exited, 1);
    assert.match(child.output, /^error: TENANT_NOT_FOUND/);
    assert.equal(
      await startWorker(t, "handlers.js", { MUSTER_ADDRESS: cluster.address }, "--concurrency", "0").exited,
      2,
    );
  });

  test("the example application runs", async (t) => {
    const env = { MUSTER_ADDRESS: cluster.address };
    const child = startWorker(t, "../examples/dist/shop/worker.js", env);
    await child.printed("Connected");
    const { stdout } = await exec(process.execPath, [path("../examples/dist/shop/checkout.js")], { env });
    assert.equal(stdout, "Order 17 is paid: payment-17\n");
    await child.printed("Example Shop: receipt for order 17 (payment-17)");
  });
});
