import assert from "node:assert/strict";
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { defineJob, Muster } from "muster-jobs";
import { TestServer, withTestServer } from "muster-jobs/testing";
import { MUSTER, path, QUIET, start } from "./support.js";

const binary = MUSTER;
const job = defineJob("job");

/** Creates an application that has the package in its `node_modules`, so that the runners need no configuration. */
function createProject(t) {
  const cwd = mkdtempSync(join(tmpdir(), "muster-runner-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const installed = join(cwd, "node_modules/muster-jobs");
  for (const name of ["dist", "package.json"]) cpSync(path(`../${name}`), join(installed, name), { recursive: true });
  symlinkSync(path("../node_modules"), join(installed, "node_modules"));
  symlinkSync(path("runners/node_modules/vitest"), join(cwd, "node_modules/vitest"));
  cpSync(path("runners"), cwd, { recursive: true, filter: (source) => !source.endsWith("node_modules") });
  for (const name of ["bin", "tmp"]) mkdirSync(join(cwd, name));
  symlinkSync(binary, join(cwd, "bin/muster"));
  return cwd;
}

for (const [runner, args, environment] of [
  ["vitest", ["run", "--reporter=json", "--reporter=default"], () => ({ MUSTER_BIN: binary })],
  ["jest", ["--json"], (cwd) => ({ PATH: `${cwd}/bin:${dirname(process.execPath)}` })],
]) {
  test(`time travel and faults work under ${runner}, which exits and leaves no data`, async (t) => {
    const cwd = createProject(t);
    const command = [
      path(`runners/node_modules/.bin/${runner}`),
      ...args,
      "--outputFile=report.json",
      `${runner}.spec`,
    ];
    const child = start(process.execPath, command, { ...environment(cwd), TMPDIR: join(cwd, "tmp") }, { cwd });
    assert.equal(await child.exited, 0, child.output);
    assert.doesNotMatch(child.output, /did not exit/);
    assert.equal(JSON.parse(readFileSync(join(cwd, "report.json"))).numPassedTests, 9);
    assert.deepEqual(
      readdirSync(join(cwd, "tmp")).filter((name) => name.startsWith("muster")),
      [],
    );
  });
}

test("Jest exits after a test has timed out", async (t) => {
  const command = [path("runners/node_modules/.bin/jest"), "timeout.spec"];
  const child = start(process.execPath, command, { MUSTER_BIN: binary }, { cwd: createProject(t), timeout: 90_000 });
  assert.equal(await child.exited, 1, child.output);
  assert.match(child.output, /Exceeded timeout/);
});

test("Node.js loads one copy of the package for import and require", () => {
  assert.equal(createRequire(import.meta.url)("muster-jobs").Muster, Muster);
});

test("a binary that is missing or fails is reported", async () => {
  await assert.rejects(TestServer.start({ binary: path("missing") }), /ENOENT\. Set MUSTER_BIN/);
  await assert.rejects(TestServer.start({ binary: process.execPath }), /exited with code 1: [^]*Cannot find module/);
  await assert.rejects(TestServer.start({ binary, seed: -1 }), { field: "seed" });
});

test("the same seed gives the same backoff", async () => {
  const retryTime = async (seed) => {
    let time;
    const run = async (server) => {
      server.work(server.muster.worker({ logger: QUIET }).handle(job, () => assert.fail()));
      const handle = await server.muster.enqueue(job, 1, { backoff: { type: "exponential", base: "10m" } });
      await server.drain();
      time = (await handle.get()).availableAt.getTime();
    };
    await withTestServer(run, { binary, seed, startTime: new Date("2030-01-01T00:00:00Z") })();
    return time;
  };
  const [first, second, other] = await Promise.all([7, 7, 8].map(retryTime));
  assert.equal(first, second);
  assert.notEqual(first, other);
});

test("tenants are created, mistakes are reported, and a redirected client is restored", async (t) => {
  const server = await TestServer.start({ binary, tenant: "shop", tenants: ["other"] });
  t.after(() => server.stop());
  const client = new Muster({ address: "https://muster.invalid", key: "secret", tenant: "other" });
  server.redirect(client);
  assert.equal((await (await client.enqueue(job, 1)).get()).tenant, "other");
  assert.equal((await (await server.muster.enqueue(job, 1)).get()).tenant, "shop");
  assert.equal((await server.drain()).available, 2);

  assert.throws(() => server.redirect(client), /already redirected/);
  await assert.rejects(server.inject({ type: "workerCrash" }), { field: "step" });
  await assert.rejects(server.inject({ type: "flood" }), { field: "type" });
  await assert.rejects(server.advance(new Date(0)), { name: "InvalidArgumentError" });
  server.work(client.worker());
  await assert.rejects(server.status(), { field: "handlers" });

  server.work(client.worker({ logger: QUIET }).handle(job, () => new Promise(() => {})));
  await assert.rejects(server.drain({ timeout: "300ms" }), { name: "WaitTimeoutError" });
  await server.stop();
  assert.deepEqual(client.scope.backend.settings.addresses, ["https://muster.invalid"]);
  await assert.rejects(server.drain(), /has stopped/);
});
