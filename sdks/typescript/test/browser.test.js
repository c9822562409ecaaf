// Runs muster-jobs/browser and the example page in Chromium, against real nodes.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { defineJob, Keyring, Muster, Permanent } from "muster-jobs";
import { chromium } from "playwright-core";
import { CHROMIUM, Cluster, freePort, path, QUIET, run, start, until, WAIT } from "./support.js";

const idle = defineJob("idle");

function launch() {
  assert.ok(CHROMIUM, "MUSTER_CHROMIUM must be the path of Chromium or Chrome");
  return chromium.launch({ executablePath: CHROMIUM, args: ["--disable-gpu", "--disable-quic"], timeout: 120_000 });
}

/** Serves a page that loads the helper and nothing else. */
async function serveSite() {
  const html = `<script type="module">import { Watcher } from "/browser.js"; window.Watcher = Watcher;</script>`;
  const server = createServer(({ url }, response) => {
    const [type, body] =
      url === "/browser.js" ? ["text/javascript", readFileSync(path("../dist/browser.js"))] : ["text/html", html];
    response.writeHead(200, { "content-type": type }).end(body);
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

describe("watching from a browser", () => {
  let browser, site, examplePort, cluster, muster, secured;
  before(async () => {
    [site, examplePort] = [await serveSite(), await freePort()];
    const api = `[api]\nwatch_origins = ["${site}", "http://127.0.0.1:${examplePort}"]\n`;
    cluster = await Cluster.start({ size: 3, extra: api });
    secured = await Cluster.start({ extra: `${api}[identity]\nrequired = true\n`, wait: false });
    secured.key = await until("the node issues a key", () =>
      secured.cli("admin", "init", "--config", secured.config).catch(() => false),
    );
    muster = new Muster({ address: cluster.addresses, timeout: "90s" });
    browser = await launch();
  });
  after(() => Promise.all([browser?.close(), cluster?.stop(), secured?.stop()]));

  async function open(t, origin = site) {
    const page = await browser.newPage();
    t.after(() => page.close());
    page.setDefaultTimeout(90_000);
    await page.goto(origin);
    return page;
  }

  /** Calls `get` or `cancel` in the page. Returns the progress, or the error's name, reason and message. */
  const call = (page, method, options) =>
    page.evaluate(
      ([name, given]) =>
        new window.Watcher(given)[name]().catch((error) => ({ ...error, name: error.name, message: error.message })),
      [method, { address: cluster.addresses, ...options }],
    );

  /** Starts an iteration in the page, which records its updates in `seen` and stops with `controller`. */
  const follow = (page, options) =>
    page.evaluate(
      (given) => {
        Object.assign(window, { seen: [], controller: new AbortController() });
        const { renewToken, controller } = window;
        const watcher = new window.Watcher({ ...given, renewToken, signal: controller.signal });
        window.finished = (async () => {
          for await (const progress of watcher) window.seen.push(progress);
          return window.seen;
        })();
      },
      { address: cluster.addresses, interval: 100, timeout: 90_000, ...options },
    );
  const sees = (page, done) =>
    until(`the page shows ${done} units as done`, () =>
      page.evaluate((expected) => window.seen.at(-1)?.done === expected, done),
    );
  const tokenOf = async (handle, options) => (await handle.watchToken(options)).token;

  test("the example page shows a job's progress and cancels it", async (t) => {
    const env = { PORT: examplePort, MUSTER_ADDRESS: cluster.addresses.join(",") };
    const server = start(process.execPath, [path("../examples/dist/progress/server.js")], env);
    t.after(server.destroy);
    await server.printed("Open http");
    const page = await open(t, `http://127.0.0.1:${examplePort}`);
    await page.getByRole("button", { name: "Start export" }).click();
    await page.getByText(/^running: \d+ of 60 pages$/).waitFor();
    await page.getByRole("button", { name: "Cancel" }).click();
    await page.getByText(/^cancelled/).waitFor();
    const { jobs } = await cluster.call("JobService/ListJobs", { kind: "orders.export" });
    assert.deepEqual(
      jobs.map(({ state }) => state),
      ["JOB_STATE_CANCELLED"],
    );
  });

  test("batches and workflows report their finished jobs, and can be cancelled", async (t) => {
    const page = await open(t);
    const batch = await muster.openBatch();
    const [first] = await batch.add([idle.with(1), idle.with(2), idle.with(3)]);
    await batch.seal();
    const workflow = await muster.runWorkflow({ a: idle.with(1), b: idle.with(2), c: idle.with(3) });
    await first.cancel();
    await muster.job((await workflow.get()).jobs.a.id).cancel();
    for (const handle of [batch, workflow]) {
      const token = await tokenOf(handle, { allowCancel: true });
      const { state, done, total, unit, canCancel } = await call(page, "get", { token });
      assert.deepEqual([state, done, total, unit, canCancel], ["running", 1, 3, "jobs", true]);
      await call(page, "cancel", { token });
      assert.equal((await handle.wait(WAIT)).state, "cancelled");
      assert.equal((await call(page, "get", { token })).state, "cancelled");
    }
  });

  test("a page of an unlisted origin can neither watch nor cancel", async (t) => {
    const job = await muster.enqueue(idle, {});
    const token = await tokenOf(job, { allowCancel: true });
    const origin = await serveSite();
    const page = await open(t, origin);
    const blocked = page.waitForEvent("console", (message) => message.text().includes("CORS policy"));
    await follow(page, { token });
    await blocked;
    for (const method of ["get", "cancel"]) {
      const { reason, message } = await call(page, method, { token, timeout: 1000 });
      assert.equal(reason, "UNAVAILABLE");
      assert.match(message, /api\.watch_origins/);
    }
    assert.deepEqual(await page.evaluate(() => (window.controller.abort(), window.finished)), []);
    const headers = { origin, authorization: `Bearer ${token}` };
    assert.equal((await fetch(`${cluster.address}/watch/cancel`, { method: "POST", headers })).status, 403);
    assert.equal((await job.get()).state, "available");
  });

  test("a token without the cancel right cannot cancel", async (t) => {
    const [page, job] = [await open(t), await muster.enqueue(idle, {})];
    const token = await tokenOf(job);
    assert.equal((await call(page, "cancel", { token })).reason, "WATCH_FORBIDDEN");
    const { state, canCancel } = await call(page, "get", { token });
    assert.deepEqual([state, canCancel], ["waiting", false]);
  });

  test("an expired token is rejected, or replaced by renewToken", async (t) => {
    const [page, job] = [await open(t), await muster.enqueue(idle, {})];
    const token = await tokenOf(job, { ttl: "1s", allowCancel: true });
    await until("the token expires", async () => (await call(page, "get", { token })).reason === "WATCH_TOKEN_EXPIRED");
    assert.equal((await call(page, "cancel", { token })).reason, "WATCH_TOKEN_EXPIRED");

    const renew = t.mock.fn(() => tokenOf(job));
    await page.exposeFunction("renew", renew);
    await page.evaluate(() => void (window.renewToken = () => window.renew()));
    await follow(page, { token });
    await sees(page, 0);
    await job.cancel();
    const states = (await page.evaluate(() => window.finished)).map(({ state }) => state);
    assert.deepEqual([states, renew.mock.callCount()], [["waiting", "cancelled"], 1]);

    const failures = await page.evaluate(
      async (options) => {
        const attempt = (renewToken, timeout) => new window.Watcher({ ...options, renewToken, timeout }).get();
        const results = await Promise.allSettled([
          attempt(async () => options.token),
          attempt(() => Promise.reject(new Error("logged out"))),
          attempt(() => new Promise(() => {}), 1000),
        ]);
        return results.map(({ reason: error }) => error.reason ?? error.message);
      },
      { address: cluster.address, token },
    );
    assert.deepEqual(failures, ["WATCH_TOKEN_EXPIRED", "logged out", "UNAVAILABLE"]);
  });

  test("a token works only on its own cluster, only for watching, and reveals no data", async (t) => {
    const [page, { address }] = [await open(t), secured];
    const client = new Muster({ address, key: secured.key, timeout: "90s" });
    const secret = defineJob("secret-kind");
    const worker = client.worker({ logger: QUIET }).handle(secret, (_, { progress, log }) => {
      progress(1, 2, { unit: "rows", message: "Reading" });
      log("secret log");
      throw new Permanent("secret error");
    });
    void run(t, worker);
    const job = await client.enqueue(secret, "secret payload");
    assert.ok((await job.wait(WAIT)).enqueuedBy);
    const token = await tokenOf(job, { allowCancel: true });
    const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
    assert.deepEqual(await (await fetch(`${address}/watch`, { headers })).json(), {
      state: "failed",
      finished: true,
      done: 1,
      total: 2,
      unit: "rows",
      message: "Reading",
      expectedEnd: null,
      canCancel: false,
    });
    assert.equal((await call(page, "get", { address, token })).state, "failed");

    const foreign = await tokenOf(await muster.enqueue(idle, {}, { id: job.id }));
    assert.equal((await call(page, "get", { address, token: foreign })).reason, "WATCH_TOKEN_INVALID");
    assert.equal((await call(page, "get", { token })).reason, "WATCH_TOKEN_INVALID");
    const holder = new Muster({ address, key: token }).job(job.id);
    for (const method of ["get", "cancel", "watchToken"])
      await assert.rejects(holder[method](), { code: "unauthenticated" });
    const withKey = await fetch(`${address}/watch`, { headers: { authorization: `Bearer ${secured.key}` } });
    assert.equal(withKey.status, 401);
  });

  test("the progress message of an encrypted job is empty", async (t) => {
    const file = join(cluster.directory, "keyring");
    await cluster.cli("keyring", "create", file);
    const client = new Muster({ address: cluster.addresses, timeout: "90s", keyring: Keyring.read(file) });
    const encrypted = defineJob("encrypted");
    const handler = (_, { progress }) => progress(1, 1, { message: "secret" });
    void run(t, client.worker({ logger: QUIET }).handle(encrypted, handler));
    const job = await client.enqueue(encrypted, {});
    await job.wait(WAIT);
    const { state, done, message } = await call(await open(t), "get", { token: await tokenOf(job) });
    assert.deepEqual([state, done, message], ["succeeded", 1, ""]);
  });

  test("aborting ends the iteration between polls and during retries", async (t) => {
    const page = await open(t);
    const token = await tokenOf(await muster.enqueue(idle, {}));
    const abort = () => page.evaluate(async () => (window.controller.abort(), (await window.finished).length));
    await follow(page, { token, interval: 3_600_000 });
    await sees(page, 0);
    assert.equal(await abort(), 1);
    // The site is not a node, so the watcher would retry for an hour.
    const retried = page.waitForResponse(`${site}/watch`);
    await follow(page, { token, address: site, timeout: 3_600_000 });
    await retried;
    assert.equal(await abort(), 0);
  });

  test("watching continues when the node that the page polls, the leader, is killed", async (t) => {
    const leader = await cluster.leader();
    const address = [0, 1, 2].map((offset) => cluster.addresses[(leader + offset) % 3]);
    const client = new Muster({ address: address.slice(1), onlyGivenAddresses: true, timeout: "90s" });
    const report = defineJob("report");
    let context, finish;
    const worker = client.worker({ logger: QUIET, sessionTtl: "60s" }).handle(report, (_, job) => {
      context = job;
      return new Promise((resolve) => (finish = resolve));
    });
    void run(t, worker);
    const [page, job] = [await open(t), await client.enqueue(report, {})];
    await follow(page, { address, token: await tokenOf(job) });
    await until("the job runs", () => context);
    context.progress(1, 3);
    await sees(page, 1);

    await cluster.nodes[leader].destroy();
    assert.notEqual(await cluster.leader(), leader);
    context.progress(2, 3);
    await sees(page, 2);
    finish();
    const seen = await page.evaluate(() => window.finished);
    const counts = seen.map(({ done }) => done);
    assert.deepEqual([seen.at(-1).state, counts], ["succeeded", counts.toSorted()]);
  });
});
