// A job that crashes or blocks its process must not cause the death of any other job.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { defineJob, Muster } from "muster-jobs";
import { Cluster, freePort, path, start, startWorker, WAIT } from "./support.js";

describe("crashes", { concurrency: 4 }, () => {
  let cluster, muster;
  before(async () => {
    cluster = await Cluster.start();
    muster = new Muster({ address: cluster.address, timeout: "90s" });
  });
  after(() => cluster.stop());
  const environment = (KIND, env) => ({ MUSTER_ADDRESS: cluster.address, KIND, ...env });
  const supervised = (t, kind, env) => startWorker(t, "faulty.js", environment(kind, env));

  function embedded(t, kind, env) {
    const child = start(process.execPath, [path("embedded.js")], environment(kind, env));
    t.after(child.destroy);
    return child;
  }

  /** Restarts the application whenever it exits, as a process manager does. */
  function restarted(t, kind) {
    const child = start(process.execPath, [path("embedded.js")], environment(kind));
    let finished = false;
    t.after(() => {
      finished = true;
      return child.destroy();
    });
    void child.exited.then(() => finished || restarted(t, kind));
  }

  /** Mixes one bad job with 100 healthy ones, two of which run until the bad job has crashed twice. Returns its error. */
  async function onlyTheCulpritDies(kind, action, startWorkers) {
    const job = defineJob(kind);
    const gate = join(cluster.directory, kind);
    const healthy = await muster.enqueueMany([1, 2].map(() => job.with({ action: "hold", value: gate })));
    const bad = await muster.enqueue(job, { action }, { timeout: action === "block" ? "4s" : undefined });
    healthy.push(...(await muster.enqueueMany(Array.from({ length: 98 }, () => job.with({ action: "healthy" })))));
    startWorkers();
    for await (const { crashes } of bad.watch({ signal: AbortSignal.timeout(90_000) })) if (crashes >= 2) break;
    writeFileSync(gate, "");
    const { state, error } = await bad.wait(WAIT);
    const states = await Promise.all(healthy.map(async (handle) => (await handle.wait(WAIT)).state));
    assert.deepEqual([state, new Set(states)], ["dead", new Set(["succeeded"])]);
    return `${error.class}: ${error.message}`;
  }

  const errors = {
    block: /^EventLoopBlocked: .*blocked/,
    reject: /^ProcessCrashed: .*unhandled rejection: RangeError: forgotten/,
    throw: /^ProcessCrashed: .*uncaught exception: RangeError: from a timer/,
    exit: /^ProcessCrashed: .*process\.exit\(3\)/,
    kill: /^ProcessCrashed: .*killed by SIGKILL/,
  };
  for (const [action, expected] of Object.entries(errors)) {
    test(`muster-jobs work: only the culprit dies of "${action}"`, async (t) => {
      const kind = `supervised.${action}`;
      assert.match(await onlyTheCulpritDies(kind, action, () => supervised(t, kind)), expected);
    });
  }

  for (const [action, expected] of Object.entries({ reject: errors.reject, kill: /worker was lost/ })) {
    test(`run(): only the culprit dies of "${action}"`, async (t) => {
      const kind = `embedded.${action}`;
      assert.match(await onlyTheCulpritDies(kind, action, () => restarted(t, kind)), expected);
    });
  }

  for (const [name, action, startWorkers, suffix = ""] of [
    ["async", "hang", supervised],
    ["blocking", "block", supervised],
    ["isolated", "block", supervised, ".isolated"],
    ["embedded", "block", embedded],
  ]) {
    test(`failOnTimeout prevents a second attempt: ${name} handler`, async (t) => {
      const kind = `timeout.${name}`;
      const job = await muster.enqueue(defineJob(kind + suffix, { timeout: "4s", failOnTimeout: true }), { action });
      startWorkers(t, kind, suffix && { ISOLATE: "1" });
      const { state, failOnTimeout, history } = await job.wait(WAIT);
      assert.deepEqual([state, failOnTimeout], ["dead", true]);
      // Leases can end before the handler starts, for example while its process loads.
      const started = history.filter(({ end, error }) => end !== "handedBack" && error?.class !== "not_started");
      // A worker reports a blocked process shortly before the timeout, which counts as a failure.
      assert.match(started.map(({ end }) => end).join(), /^(timedOut|failed)$/);
    });
  }

  test("suspects run one at a time if the application cannot be loaded twice", async (t) => {
    const env = { LISTEN: String(await freePort()) };
    assert.match(await onlyTheCulpritDies("port", "exit", () => supervised(t, "port", env)), errors.exit);
  });

  test("jobs that had not started are not charged for a crash", async (t) => {
    const job = defineJob("unstarted", { maxCrashes: 1 });
    const [bad, next] = await muster.enqueueMany([job.with({ action: "exit" }), job.with({ action: "pid" })], {
      atomic: true,
    });
    supervised(t, job.kind);
    assert.equal((await bad.wait(WAIT)).state, "dead");
    const { state, crashes } = await next.wait(WAIT);
    assert.deepEqual([state, crashes], ["succeeded", 0]);
  });

  test("an exception's text is not stored with jobs of a process that several tenants share", async (t) => {
    await cluster.cli("tenant", "create", "second");
    const job = defineJob("tenants", { maxCrashes: 1 });
    const other = new Muster({ address: cluster.address, timeout: "90s", tenant: "second" });
    const bystander = await other.enqueue(job, { action: "hang" });
    await supervised(t, job.kind, { OPTIONS: '{"tenants": ["*"]}' }).printed("started hang");
    await muster.enqueue(job, { action: "throw" });
    const { error } = await bystander.wait(WAIT);
    assert.match(error.message + error.details, /uncaught exception: RangeError$/);
  });

  test("run() leaves an exception to the application's own listener", async (t) => {
    const child = embedded(t, "caught", { CATCH: "1" });
    await muster.enqueue(defineJob("caught"), { action: "throw" });
    await child.printed("caught from a timer");
    assert.equal(await (await muster.enqueue(defineJob("caught"), { action: "pid" })).result(WAIT), child.pid);
  });

  test("run() tolerates a stuck handler, and rejects when such handlers occupy half of the slots", async (t) => {
    const job = defineJob("stuck");
    const child = embedded(t, job.kind, { OPTIONS: '{"concurrency": 4, "stopGrace": 0}' });
    const abandon = async (count) => {
      const handle = await muster.enqueue(job, { action: "hang" });
      await child.printed("started hang", count);
      await handle.cancel({ grace: "1s" });
      return handle.id;
    };
    const first = await abandon(1);
    await child.printed(`lost their leases: ${first} (stuck)`);
    assert.equal(await (await muster.enqueue(job, { action: "pid" })).result(WAIT), child.pid);
    const second = await abandon(2);
    assert.equal(await child.exited, 1);
    assert.match(child.output, new RegExp(`MusterError: .*${first}.*${second}`));
  });
});
