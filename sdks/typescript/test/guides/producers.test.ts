// The manual's examples of enqueueing jobs and of their options.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { Keyring } from "muster-jobs";
import { type TestServer, withTestServer } from "muster-jobs/testing";
import { defineJob, Muster } from "muster-jobs";
import { z } from "zod";

const muster = new Muster();

const sendReceipt = defineJob("receipt.send", {
  input: z.object({ order: z.number() }),
  output: z.string(),
  queue: "mail",
});

const sendNewsletter = defineJob("newsletter.send", {
  input: z.object({ subscriber: z.number() }),
  queue: "newsletters",
  maxAttempts: 5,
  timeout: "2m",
});

const sendInvoice = defineJob("invoice.send", {
  input: z.object({
    customer_id: z.string(),
    amount: z.string(),
    due: z.iso.datetime({ offset: true }),
    note: z.string().nullish(),
  }),
  output: z.string(),
  queue: "mail",
  timeout: "2m",
});

const index = defineJob<{ document: number; revision: number }, number>(
  "document.index",
);
const render = defineJob<{ rows: string[] }, number>("report.render");
const transcode = defineJob<{ video: number }>("video.transcode");
const charge = defineJob<{ order: number; cents: number }>("order.charge");
const exportOrders = defineJob<{ customer: number }>("orders.export");
const updateAccount = defineJob<{ account: number; change: string }>("account.update");

const applied: { change: string; version: bigint }[] = [];
const applyChange = (_account: number, change: string, version: bigint) =>
  void applied.push({ change, version });

const worker = muster
  .worker()
  .handle(sendReceipt, ({ order }) => `receipt-${order}`)
  .handle(sendInvoice, (invoice) => `${invoice.customer_id} owes ${invoice.amount}`)
  .handle(index, ({ revision }) => revision)
  .handle(render, ({ rows }) => rows.length)
  .handleAny(() => {});

worker.handle(updateAccount, ({ account, change }, job) =>
  applyChange(account, change, job.sequence),
);

function example(name: string, run: (server: TestServer) => Promise<void>) {
  const body = (server: TestServer) => {
    server.redirect(muster);
    server.work(worker);
    return run(server);
  };
  test(name, withTestServer(body, { tenants: ["acme", "shop"] }));
}

const cli = async (...args: string[]) =>
  (await promisify(execFile)(process.env.MUSTER_BIN!, args)).stdout;

example("enqueue and wait", async () => {
  const job = await muster.enqueue(sendReceipt, { order: 17 });
  const receipt = await job.result({ timeout: "30s" });
  assert.equal(receipt, "receipt-17");
});

example("idempotency key", async () => {
  const enqueue = async () => {
    const key = "receipt-for-order-17";
    const job = await muster.enqueue(sendReceipt, { order: 17 }, { key });
    return job.id;
  };
  assert.equal(await enqueue(), await enqueue());
});

example("delay", async (server) => {
  const later = { delay: "10m", expiresIn: "1h" } as const;
  const job = await muster.enqueue(sendReceipt, { order: 17 }, later);
  await server.advance("9m");
  assert.equal((await job.get()).state, "scheduled");
  await server.advance("1m");
  assert.equal((await job.get()).state, "succeeded");
});

example("many jobs", async () => {
  const orders = [1, 2];
  const jobs = await muster.enqueueMany(
    orders.map((order) => sendReceipt.with({ order })),
  );
  assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), [
    "receipt-1",
    "receipt-2",
  ]);
});

example("defaults", async () => {
  const job = await muster.enqueue(
    sendNewsletter,
    { subscriber: 7 },
    { maxAttempts: 2 },
  );
  const { queue, maxAttempts } = await job.get();
  assert.deepEqual([queue, maxAttempts], ["newsletters", 2]);
});

example("compression", async () => {
  // Exceeds the payload limit unless it is compressed.
  const rows = Array<string>(100_000).fill("the same row");
  const job = await muster.enqueue(render, { rows }, { compress: true });
  assert.equal(await job.result(), rows.length);
});

example("encryption", async (server) => {
  const directory = mkdtempSync(join(tmpdir(), "muster-keys-"));
  process.chdir(directory);
  await cli("keyring", "create", "keys.json");
  const muster = new Muster({ tenant: "shop", keyring: Keyring.read("keys.json") });
  process.chdir(tmpdir());
  rmSync(directory, { recursive: true });
  server.redirect(muster);
  const job = await muster.enqueue(render, { rows: ["secret"] });
  assert.deepEqual((await job.get()).input, { rows: ["secret"] });
  assert.doesNotMatch(
    await cli("job", "get", job.id, "--tenant", "shop", "--address", server.address),
    /secret/,
  );
});

example("tenant", async () => {
  const job = await muster.enqueue(sendReceipt, { order: 17 }, { tenant: "acme" });
  assert.equal((await job.get()).tenant, "acme");
});

example("priority", async () => {
  const job = await muster.enqueue(sendReceipt, { order: 17 }, { priority: "high" });
  assert.equal((await job.get()).priority, "high");
});

example("labels and slots", async (server) => {
  const needs = { requiredLabels: { gpu: "a100" }, slots: 4 };
  const job = await muster.enqueue(transcode, { video: 7 }, needs);
  await server.drain();
  assert.equal((await job.get()).state, "available");
  server.work(worker, { labels: { gpu: "a100" } });
  assert.equal((await job.wait()).state, "succeeded");
});

example("limit keys", async (server) => {
  await cli(
    "limit",
    "set",
    "key",
    "eu-west",
    "--rate",
    "5/m",
    "--address",
    server.address,
  );
  const enqueue = async () => {
    const limits = {
      limitKeys: ["stripe:acct_7", { key: "eu-west", cost: 3 }],
      cost: 2,
    };
    const job = await muster.enqueue(charge, { order: 17, cents: 950 }, limits);
    return job;
  };
  const [first, second] = [await enqueue(), await enqueue()];
  await server.drain();
  assert.deepEqual(
    [(await first.get()).state, (await second.get()).state],
    ["succeeded", "available"],
  );
});

example("debounce", async (server) => {
  const edit = async (revision: number) => {
    const job = await muster.enqueue(
      index,
      { document: 17, revision },
      { unique: { key: "document:17", onConflict: "debounce" }, delay: "10s" },
    );
    return job;
  };
  const [first, second] = [await edit(1), await edit(2)];
  await server.advance("10s");
  assert.deepEqual([first.id, await first.result()], [second.id, 2]);
});

example("ordering", async (server) => {
  const inOrder = { orderingKey: "account:17", orderingPolicy: "strict" } as const;
  await muster.enqueue(updateAccount, { account: 17, change: "open" }, inOrder);
  await muster.enqueue(updateAccount, { account: 17, change: "deposit" }, inOrder);
  await server.drain();
  assert.deepEqual(
    applied.map(({ change }) => change),
    ["open", "deposit"],
  );
  assert.ok(applied[0]!.version < applied[1]!.version);
});

example("tags", async (server) => {
  const searchable = { tags: ["vip"], metadata: { correlation_id: "order-17" } };
  const job = await muster.enqueue(sendReceipt, { order: 17 }, searchable);
  const filter = ["--tag", "vip", "--correlation-id", "order-17"];
  assert.ok(
    (
      await cli("job", "list", ...filter, "-o", "json", "--address", server.address)
    ).includes(job.id),
  );
});

example("contract", async () => {
  const invoice = {
    customer_id: "c-17",
    amount: "19.90",
    due: "2030-01-02T03:04:05+00:00",
    note: null,
  };
  assert.equal(
    await (await muster.enqueue(sendInvoice, invoice)).result(),
    "c-17 owes 19.90",
  );
  const id = z.union([z.bigint(), z.number()]).transform((n) => BigInt(String(n)));
  assert.deepEqual([id.parse(7), id.parse(2n ** 63n)], [7n, 2n ** 63n]);
});

example("watch token", async (server) => {
  const job = await muster.enqueue(exportOrders, { customer: 17 });
  const { token } = await job.watchToken({ ttl: "5m", allowCancel: true });
  await server.drain();
  const response = await fetch(`${server.address.split(",")[0]}/watch`, {
    headers: { authorization: `Bearer ${token}` },
  });
  assert.match(await response.text(), /"succeeded"/);
});
