// Puts a proxy in front of a real node to lose responses and to hide the node's address.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { connect, createServer as createTcpServer } from "node:net";
import { text } from "node:stream/consumers";
import { after, before, describe, test } from "node:test";
import { defineJob, Muster } from "muster-jobs";
import { Cluster, freePort, QUIET, run, until, WAIT } from "./support.js";

async function listen(t, server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    server.close();
    server.closeAllConnections?.();
  });
  return `http://127.0.0.1:${server.address().port}`;
}

describe("network faults", () => {
  let cluster;
  before(async () => (cluster = await Cluster.start()));
  after(() => cluster.stop());
  const job = defineJob("proxied");

  /** `intercept` returns the response body, or nothing to cut the connection. */
  async function proxy(t, intercept, options) {
    const calls = [];
    const server = createServer(async (request, response) => {
      const call = {
        method: request.url.slice("/muster.v1.".length),
        headers: request.headers,
        body: JSON.parse(await text(request)),
        at: performance.now(),
      };
      calls.push(call);
      const body = await intercept(() => cluster.call(call.method, call.body), call, calls.length);
      if (body) response.end(JSON.stringify(body));
      else request.socket.destroy();
    });
    const muster = new Muster({
      address: await listen(t, server),
      onlyGivenAddresses: true,
      timeout: "90s",
      ...options,
    });
    t.after(() => muster.close());
    return { muster, calls };
  }

  test("a retry after a lost response reuses the id and nonce", async (t) => {
    const { muster, calls } = await proxy(t, (forward, _, count) => forward().then((body) => count > 1 && body));
    const handle = await muster.enqueue(job, 1);
    assert.deepEqual(calls[1].body, calls[0].body);
    assert.equal(handle.existed, false);
    assert.match(handle.id, /^[\da-f]{8}-[\da-f]{4}-7[\da-f]{3}-[89ab]/);
  });

  test("concurrent enqueues share a request, and only given addresses are used if requested", async (t) => {
    const { muster, calls } = await proxy(t, (forward) => forward());
    await Promise.all(Array.from({ length: 50 }, (_, index) => muster.enqueue(job, index)));
    await muster.enqueue(job, 50);
    assert.deepEqual([...new Set(calls.map(({ body }) => body.jobs.length))], [50, 1]);
  });

  test("a bulk enqueue may be divided", async (t) => {
    const { muster, calls } = await proxy(t, (forward) => forward());
    await muster.enqueueMany([job.with(1), job.with(2)]);
    assert.equal(calls[0].headers["muster-divisible"], "true");
  });

  test("only the jobs that were turned away are retried, after the requested delay", async (t) => {
    const busy = { error: { code: 8, reason: "QUOTA_EXCEEDED", retryAfter: "0.600s" } };
    const { muster, calls } = await proxy(t, async (forward, { body }, count) =>
      count > 1
        ? forward()
        : { results: [...(await cluster.call("JobService/EnqueueMany", { jobs: [body.jobs[0]] })).results, busy] },
    );
    const [, second] = await muster.enqueueMany([job.with(1), job.with(2)]);
    assert.deepEqual(
      calls[1].body.jobs.map(({ id }) => id),
      [second.id],
    );
    assert.ok(calls[1].at - calls[0].at >= 595);
  });

  test("an atomic enqueue is retried as a whole after a temporary error", async (t) => {
    const results = [
      { error: { code: 9, reason: "OTHER_ITEM_REFUSED" } },
      { error: { code: 8, reason: "QUOTA_EXCEEDED", retryAfter: "0.010s" } },
    ];
    const { muster, calls } = await proxy(t, (forward, _, count) => (count > 1 ? forward() : { results }));
    await muster.enqueueMany([job.with(1), job.with(2)], { atomic: true });
    assert.deepEqual(calls[1].body, calls[0].body);
  });

  test("the outcome is unknown once an attempt may have arrived, and not done otherwise", async (t) => {
    const rejected = { results: [{ error: { code: 9, reason: "TENANT_SUSPENDED" } }] };
    const { muster, calls } = await proxy(t, (_forward, _call, count) => count > 1 && rejected);
    await assert.rejects(
      muster.enqueue(job, 1),
      (error) => error.name === "OutcomeUnknownError" && error.id === calls[0].body.jobs[0].id,
    );
    await assert.rejects(muster.enqueue(job, 1), { name: "NotDoneError", reason: "TENANT_SUSPENDED" });
    const nowhere = new Muster({ address: `127.0.0.1:${await freePort()}`, timeout: "1s" });
    await assert.rejects(nowhere.enqueue(job, 1), { name: "NotDoneError", reason: "NO_NODE_REACHABLE" });
  });

  test("advertised addresses that are unreachable or belong to another cluster are not used", async (t) => {
    const members = [cluster.address, `127.0.0.1:${await freePort()}`].map((apiAddress) => ({
      nodeId: "1",
      apiAddress,
    }));
    const status = { clusterId: "another", leaderId: "1", members };
    const { muster, calls } = await proxy(
      t,
      (forward, { method }) => (method.endsWith("GetStatus") ? status : forward()),
      { onlyGivenAddresses: false },
    );
    const ids = [];
    for (let index = 0; index < 20; index++) ids.push((await muster.enqueue(job, index)).id);
    assert.ok(calls.some(({ method }) => method.endsWith("GetStatus")));
    assert.deepEqual([...new Set(calls.flatMap(({ body }) => body.jobs?.[0].id ?? []))], ids);
  });

  /** Forwards TCP connections to the node, unless `isDown` returns true. */
  async function tcpProxy(t, isDown = () => false) {
    const sockets = [];
    const server = createTcpServer((near) => {
      if (isDown()) return near.destroy();
      const far = connect(new URL(cluster.address).port, "127.0.0.1");
      for (const socket of [near, far]) sockets.push(socket.on("error", () => {}));
      near.pipe(far).pipe(near);
    });
    return { address: await listen(t, server), sockets };
  }

  test("a job and its step survive an outage that exceeds the client's timeout", async (t) => {
    let downUntil = 0;
    const { address, sockets } = await tcpProxy(t, () => performance.now() < downUntil);
    const disconnect = () => sockets.forEach((socket) => socket.destroy());
    const outage = defineJob("outage", { maxAttempts: 1, maxCrashes: 1 });
    const worker = new Muster({ address, onlyGivenAddresses: true, timeout: "500ms" })
      .worker({ logger: QUIET, sessionTtl: "60s", reconnectGrace: "60s" })
      .handle(outage, (_, { step }) =>
        step("disconnect", () => {
          downUntil = performance.now() + 1000;
          disconnect();
        }),
      );
    void run(t, worker);
    t.after(disconnect);
    const handle = await new Muster({ address: cluster.address, timeout: "90s" }).enqueue(outage, {});
    assert.deepEqual(
      (await handle.wait(WAIT)).history.map(({ end }) => end),
      ["succeeded"],
    );
  });

  test("an idle worker reconnects after its pings have timed out", async (t) => {
    const { address, sockets } = await tcpProxy(t);
    const [idle, muster] = [defineJob("idle", { maxCrashes: 100 }), new Muster({ address, onlyGivenAddresses: true })];
    const done = run(
      t,
      muster.worker({ logger: QUIET, sessionTtl: "2s" }).handle(idle, () => "done"),
    );
    t.after(() => sockets.forEach((socket) => socket.destroy()));
    const direct = new Muster({ address: cluster.address, timeout: "90s" });
    await (await direct.enqueue(idle, {})).wait(WAIT);
    for (const socket of sockets) socket.unpipe().pause();
    const handle = await direct.enqueue(idle, {});
    assert.equal(await Promise.race([handle.result(WAIT), done]), "done");
  });

  test("without a grace, a worker whose connection goes silent stops its handler and reconnects", async (t) => {
    const { address, sockets } = await tcpProxy(t);
    const cutOff = defineJob("cut-off", { maxCrashes: 100 });
    let first;
    void run(
      t,
      new Muster({ address, onlyGivenAddresses: true })
        .worker({ logger: QUIET, sessionTtl: "2s", reconnectGrace: 0 })
        .handle(cutOff, async (_, { signal }) => {
          if (first) return "second";
          first = signal;
          return once(signal, "abort");
        }),
    );
    t.after(() => sockets.forEach((socket) => socket.destroy()));
    const handle = await new Muster({ address: cluster.address, timeout: "90s" }).enqueue(cutOff, {});
    await until("the job runs", () => first);
    for (const socket of sockets) socket.unpipe().pause();
    assert.equal(await handle.result(WAIT), "second");
    assert.equal(first.reason.reason, "leaseLost");
  });
});
