// The package in runtimes other than Node.js, and under pm2.

import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { build } from "esbuild";
import workerd from "workerd";
import { defineJob, Muster } from "../../dist/index.js";
import { Cluster, exec, freePort, path, QUIET, run, start, until, WAIT } from "../support.js";

const BUN_PACKAGES = path("runtimes/node_modules/@oven");
const BUN = join(BUN_PACKAGES, readdirSync(BUN_PACKAGES)[0], "bin/bun");

const workerdConfig = (listen, addresses) => `
  using Workerd = import "/workerd/workerd.capnp";
  const config :Workerd.Config = (
    sockets = [(name = "http", address = "${listen}", service = "producer")],
    services = [
      (name = "internet", network = (allow = ["local"])),
      (name = "producer", worker = (
        modules = [(name = "producer.js", esModule = embed "producer.js")],
        bindings = [(name = "MUSTER_ADDRESS", text = "${addresses}")],
        compatibilityDate = "2026-06-01",
        compatibilityFlags = ["nodejs_compat"],
      )),
    ],
  );`;

describe("runtimes", () => {
  let cluster, muster;
  before(async () => {
    cluster = await Cluster.start();
    muster = new Muster({ address: cluster.address, timeout: "90s" });
  });
  after(() => cluster.stop());

  test("concurrent requests in workerd share a client, whose first node is down", async (t) => {
    await build({
      entryPoints: [path("runtimes/producer.js")],
      outdir: cluster.directory,
      bundle: true,
      format: "esm",
      platform: "node",
      alias: { "muster-jobs": path("../dist/index.js") },
    });
    const [listen, down] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
    const config = join(cluster.directory, "workerd.capnp");
    writeFileSync(config, workerdConfig(listen, [down, cluster.address]));
    const child = start(workerd.default, ["serve", config, "--verbose", "--control-fd", "1"]);
    t.after(child.destroy);
    await until("workerd has started", () => child.output.includes('"listen"') || child.exitCode !== null);
    assert.equal(child.exitCode, null, child.output);
    const worker = muster.worker({ logger: QUIET, sessionTtl: "60s" }).handle(defineJob("echo"), (input) => input);
    void run(t, worker);

    const request = async (_, number) => {
      const response = await fetch(`http://${listen}/${number}`, { signal: AbortSignal.timeout(90_000) });
      assert.equal(await response.text(), `/${number} 1234567890123456789`, child.output);
    };
    for (let round = 0; round < 2; round++) await Promise.all(Array.from({ length: 50 }, request));
  });

  function workInBun(t, ...args) {
    const env = { MUSTER_ADDRESS: cluster.address, KIND: "bun", DO_NOT_TRACK: "1", BUN_ENABLE_CRASH_REPORTING: "0" };
    const child = start(BUN, [path("../dist/cli.js"), "work", path("faulty.js"), ...args], env);
    t.after(child.destroy);
    return child;
  }

  test("in Bun, the command names the flag with which it runs jobs", async (t) => {
    const supervised = workInBun(t);
    assert.equal(await supervised.exited, 2, supervised.output);
    assert.match(supervised.output, /add --in-process/);
    const child = workInBun(t, "--in-process");
    const job = await muster.enqueue(defineJob("bun"), { action: "pid" });
    assert.equal(await job.result(WAIT), child.pid);
  });

  for (const args of [[], ["--in-process"]]) {
    test(`${["work", ...args].join(" ")} finishes its job and exits when pm2 is killed`, async (t) => {
      const kind = `pm2-${args.length}`;
      const [home, gate] = [join(cluster.directory, kind), join(cluster.directory, `${kind}-gate`)];
      const health = `127.0.0.1:${await freePort()}`;
      const offline = { PM2_DISCRETE_MODE: "true", PM2_DISABLE_VERSION_CHECK: "true", PM2_NO_INTERACTION: "true" };
      const env = { ...process.env, ...offline, PM2_HOME: home, MUSTER_ADDRESS: cluster.address, KIND: kind };
      const pm2 = (...words) => exec(path("runtimes/node_modules/.bin/pm2"), words, { env, timeout: 90_000 });
      t.after(() => pm2("kill"));
      await pm2("start", path("../dist/cli.js"), "--", "work", path("faulty.js"), "--health-address", health, ...args);
      const job = await muster.enqueue(defineJob(kind), { action: "hold", value: gate });
      await until("the job runs", () => readFileSync(join(home, "logs/cli-out.log"), "utf8").includes("started hold"));

      const worker = readFileSync(join(home, "pids/cli-0.pid"), "utf8");
      t.after(() => exec("kill", ["-KILL", worker]).catch(() => {}));
      process.kill(Number(readFileSync(join(home, "pm2.pid"), "utf8")), "SIGKILL");
      const readiness = async () => (await fetch(`http://${health}/ready`)).text();
      // The module that pm2 injects reports metrics every second, and exits the process if that fails.
      const reported = Date.now() + 3000;
      await until(
        "the worker drains",
        async () => (await readiness()).includes("shutting down") && Date.now() > reported,
      );
      writeFileSync(gate, "");
      const { history } = await job.wait(WAIT);
      assert.deepEqual(
        history.map(({ end }) => end),
        ["succeeded"],
      );
      await until("the worker has exited", () =>
        readiness().then(
          () => false,
          () => true,
        ),
      );
    });
  }
});
