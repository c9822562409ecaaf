// Build ids, replays, debug mode and lists of backoff delays.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { defineJob, Muster } from "muster-jobs";
import { TestServer } from "muster-jobs/testing";
import { Cluster, MUSTER, QUIET, run, startWorker, until, WAIT } from "./support.js";

describe("operations", { concurrency: 4 }, () => {
  let cluster, muster;
  before(async () => {
    cluster = await Cluster.start();
    muster = new Muster({ address: cluster.address, timeout: "90s" });
  });
  after(() => cluster.stop());
  const worker = (options) => muster.worker({ logger: QUIET, sessionTtl: "60s", ...options });

  test("attempts record the build from the option, the environment or the flag", async (t) => {
    const env = { MUSTER_ADDRESS: cluster.address, MUSTER_BUILD: "from-environment" };
    startWorker(t, "handlers.js", { ...env, PREFIX: "environment" });
    startWorker(t, "handlers.js", { ...env, PREFIX: "flag" }, "--build", "from-flag");
    void run(
      t,
      worker({ build: "from-option", labels: { zone: "a" } }).handle(defineJob("option.hangs"), () => {}),
    );
    for (const source of ["option", "environment", "flag"]) {
      const requiredLabels = source === "option" ? { zone: "a" } : {};
      const job = await muster.enqueue(defineJob(`${source}.hangs`), {}, { requiredLabels });
      const attempt = await until("the job starts", async () => (await job.get()).history[0]);
      assert.equal(attempt.build, `from-${source}`);
    }
  });

  test("a replay is a new job whose handler knows the original", async (t) => {
    const job = defineJob("replayed", { compress: true });
    void run(
      t,
      worker().handle(job, (input, { replayOf }) => [input.length, replayOf ?? "original"]),
    );
    const original = await muster.enqueue(job, "x".repeat(1000));
    assert.deepEqual(await original.result(WAIT), [1000, "original"]);
    const replay = await original.replay();
    assert.deepEqual(await replay.result(WAIT), [1000, original.id]);
    const [first, second] = [await original.get(), await replay.get()];
    assert.deepEqual([first.origin, first.replayOf, first.enqueuedBy], ["api", undefined, undefined]);
    assert.deepEqual([second.origin, second.replayOf], ["replay", original.id]);
    assert.notEqual((await original.replay()).id, replay.id);
    assert.deepEqual(await (await replay.replay()).result(WAIT), [1000, replay.id]);
  });

  test("a replay is rejected if the job is live or another job holds its unique key", async () => {
    const job = defineJob("unique", { unique: { key: "only" } });
    const original = await muster.enqueue(job, {});
    await assert.rejects(original.replay(), { name: "NotDoneError", message: /a job that has finished/ });
    await original.cancel();
    await muster.enqueue(job, {});
    await assert.rejects(original.replay(), { name: "NotDoneError", reason: "UNIQUE_CONFLICT" });
  });

  test("failOnTimeout overrides the default of the kind", async () => {
    await cluster.cli("kind", "set", "strict", "--fail-on-timeout", "true");
    const fails = async (options) =>
      (await (await muster.enqueue(defineJob("strict"), 1, options)).get()).failOnTimeout;
    assert.deepEqual([await fails({}), await fails({ failOnTimeout: false })], [true, false]);
  });

  test("a list of delays is used in order, and its last delay repeats", async (t) => {
    const server = await TestServer.start({ binary: MUSTER });
    t.after(() => server.stop());
    const job = defineJob("listed", { maxAttempts: 5, backoff: { type: "list", delays: ["1h", 60_000, "10m"] } });
    server.work(worker().handle(job, () => Promise.reject(new Error("failed"))));
    const handle = await server.muster.enqueue(job, {});
    await server.advance("2h", { timeout: "90s", patience: "60s" });
    const { history } = await handle.get();
    const minutes = history
      .slice(1)
      .map(({ startedAt }, index) => Math.round((startedAt - history[index].endedAt) / 60_000));
    assert.deepEqual(minutes, [60, 1, 10, 10]);
  });

  test("debug-level lines are captured only in debug mode", async (t) => {
    const job = defineJob("logs");
    const handlers = worker({ captureConsole: true }).handle(job, (_, { log, logDebug, debug, metadata }) => {
      log("always");
      logDebug("detail %d", 1);
      console.debug("detail 2");
      return [debug, metadata.own];
    });
    void run(t, handlers);
    const finish = async (options) => {
      const info = await (await muster.enqueue(job, {}, { ...options, metadata: { own: "kept" } })).wait(WAIT);
      return [...info.result, info.history[0].log.map(({ text }) => text)];
    };
    const detailed = [true, "kept", ["always", "detail 1", "detail 2"]];
    assert.deepEqual(await finish({ debug: false }), [false, "kept", ["always"]]);
    assert.deepEqual(await finish({ debug: true }), detailed);
    await cluster.call("MonitoringService/SetDebug", { kind: "logs" });
    assert.deepEqual(await finish({}), detailed);
  });
});
