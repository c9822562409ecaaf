// The outbox against a real PostgreSQL server and the real relay.

import assert from "node:assert/strict";
import { chownSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { trace } from "@opentelemetry/api";
import { NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
import { defineJob, Keyring, Muster } from "muster-jobs";
import { TestMuster } from "muster-jobs/testing";
import pg from "pg";
import { z } from "zod";
import { Cluster, exec, freePort, MUSTER, POSTGRES_BIN, QUIET, run, start, until, WAIT } from "./support.js";

new NodeTracerProvider().register();

async function startPostgres() {
  const cwd = mkdtempSync(join(tmpdir(), "muster-postgres-"));
  // PostgreSQL does not run as root.
  const user = process.getuid() === 0 ? { uid: 65534, gid: 65534 } : {};
  if (user.uid) chownSync(cwd, user.uid, user.gid);
  const setup = "-D data -U postgres -A trust -E UTF8 --no-locale --no-sync";
  await exec(join(POSTGRES_BIN, "initdb"), setup.split(" "), { cwd, ...user });
  const port = await freePort();
  const args = `-D data -p ${port} -c listen_addresses=127.0.0.1 -c unix_socket_directories= -c fsync=off -c lc_messages=C`;
  // On macOS, the server does not start without a valid locale.
  const child = start(join(POSTGRES_BIN, "postgres"), args.split(" "), { LC_ALL: "C" }, { cwd, ...user });
  await child.printed("ready to accept connections");
  const stop = async () => {
    child.kill("SIGQUIT");
    await child.exited;
    rmSync(cwd, { recursive: true });
  };
  return { url: `postgres://postgres@127.0.0.1:${port}/postgres`, stop };
}

describe("outbox", () => {
  let cluster, postgres, pool, muster;
  before(async () => {
    [cluster, postgres] = await Promise.all([Cluster.start(), startPostgres()]);
    pool = new pg.Pool({ connectionString: postgres.url });
    muster = new Muster({ address: cluster.address, timeout: "90s" });
    await pool.query(await cluster.cli("outbox", "schema"));
  });
  after(async () => {
    await pool.end();
    await Promise.all([cluster.stop(), postgres.stop()]);
  });
  const worker = (client = muster) => client.worker({ logger: QUIET, sessionTtl: "60s" });

  async function transaction(end, action) {
    const client = await pool.connect();
    try {
      await client.query("BEGIN");
      const result = await action(client);
      assert.equal((await client.query(end)).command, end);
      return result;
    } finally {
      client.release(true);
    }
  }

  /** Runs the relay until the table is empty. */
  async function relay(table = "muster_outbox") {
    const args = ["outbox", "relay", "--database", postgres.url, "--table", table];
    const child = start(MUSTER, args, { MUSTER_ADDRESS: cluster.address });
    await until("the relay has sent all rows", async () => {
      const { rows } = await pool.query(`SELECT error FROM ${table}`);
      assert.deepEqual(
        rows.filter(({ error }) => error),
        [],
      );
      assert.equal(child.exitCode, null, child.output);
      return rows.length === 0;
    }).finally(child.destroy);
  }

  /** A job whose input is validated when `proceed` is called. */
  function delayedJob(kind) {
    let proceed;
    const gate = new Promise((resolve) => (proceed = () => resolve(true)));
    return [defineJob(kind, { input: z.number().refine(() => gate) }), proceed];
  }

  async function takeRows(kind) {
    return (await pool.query("DELETE FROM muster_outbox WHERE kind = $1", [kind])).rowCount;
  }

  for (const [earlier, later, isInserted] of [
    ["BEGIN", "ROLLBACK", false],
    ["BEGIN", "ROLLBACK; BEGIN", false],
    ["BEGIN; SAVEPOINT part", "ROLLBACK TO part", false],
    ["BEGIN; SAVEPOINT part", "ROLLBACK TO part; COMMIT", false],
    ["BEGIN; SAVEPOINT part", "RELEASE part", true],
    ["BEGIN", "COMMIT", true],
    ["SELECT 'autocommit'", "SELECT 'autocommit'", true],
  ]) {
    test(`an enqueue after ${earlier} that is overtaken by ${later}`, async (t) => {
      const client = await pool.connect();
      t.after(() => client.release(true));
      const [job, proceed] = delayedJob("overtaken");
      await client.query(earlier);
      const outbox = muster.outbox(client);
      const calls = Promise.allSettled([
        outbox.enqueue(job, 1),
        outbox.enqueueMany([job.with(2), job.with(3, { tenant: "other" })]),
      ]);
      await client.query(later);
      proceed();
      const results = await calls;
      await client.query("COMMIT");
      assert.equal(await takeRows(job.kind), isInserted ? 3 : 0);
      for (const { reason } of results) assert.match(reason?.message ?? "", isInserted ? /^$/ : /was rolled back/);
    });
  }

  test("a rollback directly after the call covers plain and compressed jobs", async (t) => {
    const client = await pool.connect();
    t.after(() => client.release(true));
    const job = defineJob("direct");
    await client.query("BEGIN");
    const calls = [false, true].map((compress) => muster.outbox(client).enqueue(job, 1, { compress }));
    await Promise.all([calls[0], assert.rejects(calls[1], /was rolled back/), client.query("ROLLBACK")]);
    assert.equal(await takeRows(job.kind), 0);
  });

  test("a rejection by an asynchronous schema leaves the transaction usable", async () => {
    const job = defineJob("positive", { input: z.number().refine(async (number) => number > 0) });
    await transaction("COMMIT", async (client) => {
      await assert.rejects(muster.outbox(client).enqueue(job, 0), { name: "InvalidArgumentError" });
      await muster.outbox(client).enqueue(job, 1);
    });
    assert.equal(await takeRows(job.kind), 1);
  });

  test("the example in the manual", async (t) => {
    const sendReceipt = defineJob("receipt.send");
    const client = await pool.connect();
    t.after(() => client.release(true));
    await client.query("CREATE TEMPORARY TABLE orders (id integer)");

    await client.query("BEGIN");
    await client.query("INSERT INTO orders (id) VALUES (17)");
    const job = await muster.outbox(client).enqueue(sendReceipt, { order: 17 });
    await client.query("COMMIT");

    await relay();
    assert.deepEqual((await job.get()).input, { order: 17 });
  });

  test("a committed job has its options and trace context, and a rolled-back job does not exist", async (t) => {
    const job = defineJob("charge", { queue: "pay", maxAttempts: 3, backoff: { type: "fixed", delay: "1.5s" } });
    void run(
      t,
      worker().handle(job, (input) => [input, trace.getActiveSpan().spanContext().traceId]),
    );
    const input = { text: "'); DROP TABLE muster_outbox; --\0" };
    const options = { key: "order-17", priority: "high", tags: ["vip"], metadata: { path: "C:\\u0000" } };
    const lost = await transaction("ROLLBACK", (client) => muster.outbox(client).enqueue(job, 1));
    const [handle, traceId] = await trace
      .getTracer("test")
      .startActiveSpan("request", async (span) => [
        await transaction("COMMIT", (client) => muster.outbox(client).enqueue(job, input, options)),
        span.spanContext().traceId,
      ]);
    await relay();
    assert.deepEqual(await handle.result(WAIT), [input, traceId]);
    const { queue, maxAttempts, priority, tags, metadata } = await handle.get();
    assert.deepEqual([queue, maxAttempts, priority, tags, metadata.path], ["pay", 3, "high", ["vip"], "C:\\u0000"]);
    assert.equal((await muster.enqueue(job, input, options)).id, handle.id);
    await assert.rejects(lost.get(), { reason: "JOB_NOT_FOUND" });
  });

  test("bulk jobs keep their order and their tenants", async (t) => {
    await cluster.call("TenantService/CreateTenant", { tenant: { name: "other" } });
    const job = defineJob("ordered", { orderingKey: "account" });
    const numbers = Array.from({ length: 50 }, (_, index) => index);
    const seen = [];
    void run(
      t,
      worker().handle(job, (number) => void seen.push(number)),
    );
    const requests = [job.with(-1, { tenant: "other" }), ...numbers.map((number) => job.with(number))];
    const handles = await transaction("COMMIT", (client) => muster.outbox(client).enqueueMany(requests));
    await relay();
    await handles.at(-1).wait(WAIT);
    assert.deepEqual(seen, numbers);
    assert.equal((await handles[0].get()).tenant, "other");
  });

  test("a payload is compressed and encrypted before it reaches the table", async (t) => {
    const table = "app.jobs";
    await pool.query(`CREATE SCHEMA app; ${await cluster.cli("outbox", "schema", "--table", table)}`);
    const file = join(cluster.directory, "keyring");
    await cluster.cli("keyring", "create", file);
    const secure = new Muster({ address: cluster.address, timeout: "90s", keyring: Keyring.read(file) });
    const job = defineJob("secret", { compress: true });
    const input = "secret ".repeat(1000);
    void run(
      t,
      worker(secure).handle(job, (text) => text),
    );
    const handle = await transaction("COMMIT", (client) => secure.outbox(client, { table }).enqueue(job, input));
    const [{ options }] = (await pool.query(`SELECT options FROM ${table}`)).rows;
    assert.match(options.payload.contentType, /encrypted/);
    assert.ok(options.payload.data.length < 200 && !atob(options.payload.data).includes("secret"));
    await relay(table);
    assert.equal(await handle.result(WAIT), input);
  });

  test("invalid input inserts nothing and leaves the transaction usable", async () => {
    const job = defineJob("checked", { input: z.number().refine(async (number) => number > 0) });
    assert.throws(() => muster.outbox(pool), /^InvalidArgumentError: connection: a Pool/);
    assert.throws(() => muster.outbox(undefined), { field: "connection" });
    await transaction("COMMIT", async (client) => {
      assert.throws(() => muster.outbox(client, { table: 'a"; --' }), { field: "table" });
      const outbox = muster.outbox(client);
      await assert.rejects(outbox.enqueue(job, -1), { field: "input" });
      await assert.rejects(outbox.enqueue(job, 1, { metadata: { a: "\\\0" } }), /U\+0000/);
      await assert.rejects(outbox.enqueueMany([job.with(1), job.with(1, { slots: 0 })]), { field: "jobs[1].slots" });
      assert.deepEqual(await outbox.enqueueMany([]), []);
      assert.equal((await client.query("SELECT FROM muster_outbox WHERE kind = 'checked'")).rowCount, 0);
    });
  });

  test("credentials without a tenant cause one warning", async (t) => {
    const [warn, job] = [t.mock.method(process, "emitWarning", () => {}), defineJob("owned")];
    const counts = [];
    for (const options of [{}, { key: "mst_a", tenant: "shop" }, { key: "mst_a" }]) {
      await new Muster(options).outbox({ query: async () => {} }).enqueueMany([job.with(1), job.with(2)]);
      counts.push(warn.mock.callCount());
    }
    assert.deepEqual(counts, [0, 0, 1]);
  });

  test("a batch is sealed after its rows", async () => {
    const [batch, job] = [await muster.openBatch(), defineJob("member")];
    await transaction("COMMIT", async (client) => {
      await muster.outbox(client).enqueue(job, 1, { batch: batch.id });
      await muster.outbox(client).seal(batch);
    });
    await relay();
    await assert.rejects(muster.enqueue(job, 2, { batch: batch.id }), { reason: "BATCH_SEALED" });
  });

  test("a batch is sealed in the tenant of its handle", async (t) => {
    const query = t.mock.fn(async () => {});
    await muster.outbox({ query }).seal(new Muster({ tenant: "shop" }).batch(crypto.randomUUID()));
    assert.match(JSON.stringify(query.mock.calls[0].arguments), /shop/);
  });

  test("a TestMuster records the job instead of inserting it", async () => {
    const [recorder, job] = [new TestMuster(), defineJob("recorded")];
    await recorder.outbox({ query: assert.fail }).enqueue(job, { order: 17 }, { key: "order-17" });
    recorder.assertEnqueued(job, { order: 17 }, { key: "order-17" });
  });
});
