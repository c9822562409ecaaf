// The processes of `muster-jobs work`: signals, isolation, replacement, reloading and health checks.

import assert from "node:assert/strict";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { pathToFileURL } from "node:url";
import { defineJob, Muster } from "muster-jobs";
import { Cluster, freePort, path, start, startWorker, until, WAIT } from "./support.js";

/** On Linux a zombie counts as exited, because a container's init may not reap it. */
function hasExited(pid) {
  try {
    process.kill(pid, 0);
    return process.platform === "linux" && /\) Z /.test(readFileSync(`/proc/${pid}/stat`, "utf8"));
  } catch {
    return true;
  }
}

describe("supervisor", { concurrency: 4 }, () => {
  let cluster, muster;
  before(async () => {
    cluster = await Cluster.start();
    muster = new Muster({ address: cluster.address, timeout: "90s" });
  });
  after(() => cluster.stop());
  const work = (t, KIND, env, ...args) =>
    startWorker(t, "faulty.js", { MUSTER_ADDRESS: cluster.address, KIND, ...env }, ...args);
  const enqueue = (kind, action, value, options) => muster.enqueue(defineJob(kind), { action, value }, options);
  const result = async (...args) => (await enqueue(...args)).result(WAIT);
  const exits = (pid) => until(`process ${pid} exits`, () => hasExited(pid));
  const pidOf = (child, label) => Number(new RegExp(`${label} (\\d+)`).exec(child.output)[1]);
  const ends = (info) => info.history.map((attempt) => attempt.end);

  /** Runs one job of `firstKind`. Processes that start after that do not load until `finishLoading` is called. */
  async function workWithSlowLoading(t, kind, firstKind = kind) {
    const gate = join(cluster.directory, kind);
    const finishLoading = () => rmSync(gate, { force: true });
    t.after(finishLoading);
    const child = work(t, kind, { ISOLATE: "1", LOAD_GATE: gate });
    await result(firstKind, "pid");
    writeFileSync(gate, "");
    return { child, finishLoading };
  }

  test("a blocked worker hands back new jobs, is not ready, and obeys SIGTERM", async (t) => {
    const address = `127.0.0.1:${await freePort()}`;
    const child = work(t, "blocked", { OPTIONS: '{"drainTimeout": 0}' }, "--health-address", address);
    const health = async (check) => {
      const response = await fetch(`http://${address}/${check}`);
      return `${response.status} ${await response.text()}`;
    };
    await child.printed("Connected");
    assert.equal(await health("ready"), "200 ok\n");
    await enqueue("blocked", "block");
    await child.printed("started block");
    const trivial = await enqueue("blocked", "pid");
    await until("the new job is handed back", async () => ends(await trivial.get())[0] === "handedBack");
    assert.equal(await health("ready"), "503 The handlers' event loop is blocked\n");
    assert.equal(await health("live"), "200 ok\n");
    child.kill("SIGTERM");
    assert.equal(await child.exited, 0);
    assert.ok(hasExited(pidOf(child, "started block in")));
  });

  test("a blocked handler does not outlive its supervisor", async (t) => {
    const child = work(t, "orphan");
    await enqueue("orphan", "blockWithSubprocess");
    await child.printed("subprocess ");
    await child.destroy();
    await exits(pidOf(child, "subprocess"));
  });

  test("a process that is blocked while loading does not outlive its supervisor", async (t) => {
    const child = work(t, "loading", { BLOCK_LOAD: "1" });
    await child.printed("loading in");
    const pid = pidOf(child, "loading in");
    child.kill("SIGKILL");
    try {
      await exits(pid);
    } finally {
      if (!hasExited(pid)) process.kill(pid, "SIGKILL");
    }
  });

  test("SIGTERM to every process of the service starts an ordinary drain", async (t) => {
    const child = work(t, "service");
    const gate = join(cluster.directory, "service");
    const running = await enqueue("service", "hold", gate);
    await child.printed("started hold");
    process.kill(pidOf(child, "started hold in"), "SIGTERM");
    child.kill("SIGTERM");
    await child.printed("Shutting down");
    writeFileSync(gate, "");
    assert.deepEqual([ends(await running.wait(WAIT)), await child.exited], [["succeeded"], 0]);
  });

  for (const args of [[], ["--in-process"]]) {
    test(`SIGHUP starts a drain, even if the output is closed: ${["work", ...args].join(" ")}`, async (t) => {
      const kind = `hangup${args.length}`;
      const address = `127.0.0.1:${await freePort()}`;
      const child = work(t, kind, {}, "--health-address", address, ...args);
      const gate = join(cluster.directory, kind);
      const running = await enqueue(kind, "hold", gate);
      await child.printed("started hold");
      child.stderr.destroy();
      child.kill("SIGHUP");
      await until("the worker is shutting down", async () =>
        (await (await fetch(`http://${address}/ready`)).text()).includes("shutting down"),
      );
      // A closed terminal can cause two of these signals.
      child.kill("SIGHUP");
      writeFileSync(gate, "");
      assert.deepEqual([ends(await running.wait(WAIT)), await child.exited], [["succeeded"], 0]);
    });
  }

  test("a handler that logs does not crash when the standard output is closed", async (t) => {
    const child = work(t, "unread");
    child.stdout.destroy();
    for (let run = 0; run < 3; run++) {
      const job = await enqueue("unread", "hold", cluster.directory);
      assert.deepEqual(ends(await job.wait(WAIT)), ["succeeded"]);
    }
  });

  test("SIGHUP is left to an application that listens for it", async (t) => {
    const child = work(t, "listener", { HANGUP: "1" });
    const pid = await result("listener", "pid");
    child.kill("SIGHUP");
    await child.printed("received SIGHUP");
    assert.equal(await result("listener", "pid"), pid);
  });

  test("a worker that npx started shuts down when npx receives SIGTERM", async (t) => {
    const env = { MUSTER_ADDRESS: cluster.address, KIND: "npx", npm_config_update_notifier: "false" };
    const child = start("npx", ["--offline", "--call", "node ../dist/cli.js work faulty.js"], env, { cwd: path(".") });
    t.after(child.destroy);
    await child.printed("Connected");
    child.kill("SIGTERM");
    await child.printed("Shutting down");
    // This waits for every process that shares the output pipes.
    await child.exited;
  });

  test("a process with a stuck handler is replaced after its other jobs have finished", async (t) => {
    const child = work(t, "stuck", { OPTIONS: '{"stopGrace": 0}' });
    const gate = join(cluster.directory, "stuck");
    const neighbour = await enqueue("stuck", "hold", gate);
    await child.printed("started hold");
    const hung = await enqueue("stuck", "hang");
    await child.printed("started hang");
    await hung.cancel({ grace: "1s" });
    await child.printed(`lost their leases: ${hung.id} (stuck)`);
    const old = pidOf(child, "started hold in");
    assert.notEqual(await result("stuck", "pid"), old);
    writeFileSync(gate, "");
    assert.equal(await neighbour.result(WAIT), old);
    await exits(old);
  });

  test("a prefetched job is handed back before its timeout runs out", async (t) => {
    const child = work(t, "prefetched", { OPTIONS: '{"concurrency": 1, "prefetch": 1}' });
    await enqueue("prefetched", "hang");
    await child.printed("started hang");
    const waiting = await enqueue("prefetched", "pid", null, { timeout: "8s" });
    const end = await until("the first attempt ends", async () => ends(await waiting.get())[0]);
    assert.equal(end, "handedBack");
  });

  test("an isolated handler is killed with its subprocesses when its job times out", async (t) => {
    const child = work(t, "own", { ISOLATE: "1" });
    const [shared, isolated] = await Promise.all([result("own", "pid"), result("own.isolated", "pid")]);
    assert.notEqual(isolated, shared);
    const blocked = await enqueue("own.isolated", "blockWithSubprocess", null, { timeout: "4s", maxAttempts: 1 });
    await child.printed("subprocess ");
    assert.equal(await result("own", "pid"), shared);
    assert.match(ends(await blocked.wait(WAIT)).join(), /^(handedBack,)*timedOut$/);
    await Promise.all([exits(isolated), exits(pidOf(child, "subprocess"))]);
    assert.notEqual(await result("own.isolated", "pid"), isolated);
  });

  for (const limit of ["timeout", "heartbeatTimeout"]) {
    test(`an isolated job is handed back if its process loads for longer than its ${limit}`, async (t) => {
      const { child, finishLoading } = await workWithSlowLoading(t, limit);
      const job = await enqueue(`${limit}.isolated`, "pid", null, { [limit]: "6s", maxAttempts: 1, maxCrashes: 1 });
      assert.equal(await until("the first attempt ends", async () => ends(await job.get())[0]), "handedBack");
      await child.printed("loading in");
      finishLoading();
      assert.equal(await job.result(WAIT), pidOf(child, "loading in"));
    });
  }

  test("failOnTimeout does not count the time for which an isolated process loads", async (t) => {
    const { finishLoading } = await workWithSlowLoading(t, "strict");
    const job = await enqueue("strict.isolated", "pid", null, { timeout: "4s", failOnTimeout: true });
    await until("a lease expires", async () => ends(await job.get()).includes("workerLeft"));
    finishLoading();
    const { state, attempts, history } = await job.wait(WAIT);
    const { error } = history.find(({ end }) => end === "workerLeft");
    assert.deepEqual([state, attempts, error.class], ["succeeded", 1, "not_started"]);
  });

  test("a suspect runs in the process that was still loading when its previous lease ended", async (t) => {
    const { child, finishLoading } = await workWithSlowLoading(t, "suspect", "suspect.isolated");
    const job = await enqueue("suspect.isolated", "kill", null, { timeout: "4s", maxCrashes: 2 });
    await child.printed("loading in");
    const losses = child.output.split("lost its lease").length - 1;
    await child.printed("lost its lease", losses + 1);
    finishLoading();
    const { state, crashes } = await job.wait(WAIT);
    assert.deepEqual([state, crashes], ["dead", 2]);
    assert.match(child.output, new RegExp(`started kill in ${pidOf(child, "loading in")}\\n`));
    assert.match(child.output, /lost its lease before its handler started/);
  });

  test("a process is replaced after a number of jobs", async (t) => {
    const jobs = await muster.enqueueMany(Array.from({ length: 7 }, () => defineJob("count").with({ action: "pid" })));
    work(t, "count", {}, "--max-jobs-per-process", "3");
    const pids = await Promise.all(jobs.map((job) => job.result(WAIT)));
    const counts = [...new Set(pids)].map((pid) => pids.filter((other) => other === pid).length);
    assert.deepEqual(counts.toSorted(), [1, 3, 3]);
  });

  test("a process is replaced above a memory limit", async (t) => {
    work(t, "memory", {}, "--max-memory-per-process", "300MiB");
    const first = await result("memory", "pid");
    assert.equal(await result("memory", "leak"), first);
    await exits(first);
    assert.notEqual(await result("memory", "pid"), first);
  });

  test("--reload restarts the worker after a change, and survives a syntax error", async (t) => {
    const cwd = join(cluster.directory, "reload");
    mkdirSync(cwd);
    const write = (kind, body) =>
      writeFileSync(
        join(cwd, "worker.mjs"),
        `import { defineJob, Muster } from "${pathToFileURL(path("../dist/index.js"))}";
         export default new Muster().worker().handle(defineJob("${kind}"), () => ${body});`,
      );
    write("reload.first", "1");
    const args = [path("../dist/cli.js"), "work", "worker.mjs", "--reload"];
    const child = start(process.execPath, args, { MUSTER_ADDRESS: cluster.address }, { cwd });
    t.after(child.destroy);
    assert.equal(await result("reload.first"), 1);
    write("reload.first", "(");
    await child.printed("waiting for a source file to change");
    write("reload.second", "2");
    assert.equal(await result("reload.second"), 2);
    child.kill("SIGINT");
    assert.equal(await child.exited, 0);
  });

  test("invalid options are rejected", async (t) => {
    const cases = [
      [{}, ["--max-jobs-per-process", "0"], 2, /--max-jobs-per-process must be an integer of at least 1, got 0/],
      [{}, ["--max-memory-per-process", "512"], 2, /--max-memory-per-process must be a size of at least 1MiB/],
      [{}, ["--reload", "--in-process"], 2, /--reload cannot be combined with --in-process/],
      [{}, ["--health-address", "8080"], 2, /healthAddress: expected HOST:PORT/],
      [{}, ["--health-address", new URL(cluster.address).host], 1, /The health endpoint failed: .*EADDRINUSE/],
      [{ ISOLATE: "1" }, ["--in-process"], 2, /isolate: .*invalid\.isolated needs a process of its own/],
    ];
    for (const [env, args, status, message] of cases) {
      const child = work(t, "invalid", env, ...args);
      assert.equal(await child.exited, status, child.output);
      assert.match(child.output, message);
    }
  });
});
