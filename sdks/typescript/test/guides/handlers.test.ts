// The manual's examples of handlers.

import assert from "node:assert/strict";
import { test } from "node:test";
import { defineJob, Muster, Permanent, Retry, Throttled } from "muster-jobs";
import { type TestServer, withTestServer } from "muster-jobs/testing";
import { z } from "zod";

class AddressInvalid extends Error {}
class MailboxFull extends Error {}
class TooManyRequests extends Error {}

/** The arguments of all calls to the services, and the error that each of the next calls throws, if any. */
let calls: unknown[] = [];
let errors: (Error | undefined)[] = [];

async function record(argument: unknown) {
  calls.push(argument);
  const error = errors.shift();
  if (error) throw error;
}

const objects = new Map<string, Uint8Array>();
const mailer = { send: record };
const crm = { update: record };
const payments = {
  charge: (order: number, _options: { key: string }) =>
    record(order).then(() => `payment-${order}`),
};
const database = {
  query: (_statement: string, values: unknown[]) => record(values),
  insert: async (names: string[]) => names.map((name) => name.length),
};
const storage = {
  archive: record,
  writePage: record,
  writeInvoice: record,
  write: async (key: string, data: Uint8Array) => void objects.set(key, data),
  read: async (key: string) => objects.get(key)!,
};

const syncCustomer = defineJob<{ customer: number }>("customer.sync", {
  limitKeys: ["crm"],
});
const archiveFiles = defineJob<{ paths: string[] }>("files.archive");
const completeOrder = defineJob<{ order: number }>("order.complete");
const importRows = defineJob<{ rows: string[] }>("rows.import");
const setBalance = defineJob<{ account: number; cents: number }>("balance.set");
const createInvoice = defineJob<{ order: number }>("invoice.create");
const insert = defineJob<{ name: string }, number>("row.insert");
const summarise = defineJob<{ key: string }, number>("file.summarise");
const charge = defineJob<{ order: number; cents: number }>("order.charge");
const releaseStock = defineJob<{ order: number }>("order.release");

const muster = new Muster();

const measure = defineJob<{ text: string }, number>("text.measure");

const worker = muster.worker({ concurrency: 16 });
worker.handle(measure, ({ text }) => text.length);

export default worker;

const sendMail = defineJob<{ to: string }>("mail.send", {
  maxAttempts: 5,
  backoff: { type: "linear", base: "10s", cap: "5m" },
});

worker.handle(sendMail, async ({ to }) => {
  try {
    await mailer.send(to);
  } catch (error) {
    if (error instanceof AddressInvalid) throw new Permanent("The address is invalid");
    if (error instanceof MailboxFull)
      throw new Retry("The mailbox is full", { after: "1h" });
    throw error;
  }
});

worker.handle(syncCustomer, async ({ customer }) => {
  try {
    await crm.update(customer);
  } catch (error) {
    if (error instanceof TooManyRequests) throw new Throttled("crm", { after: "30s" });
    throw error;
  }
});

worker.handle(archiveFiles, async ({ paths }, job) => {
  const failures: unknown[] = [];
  for (const [index, path] of paths.entries()) {
    const step = job.step(`file-${index}`, () => storage.archive(path));
    await step.catch((error) => failures.push(error));
  }
  if (failures.length > 0) throw failures[0];
});

worker.handle(completeOrder, async ({ order }, job) => {
  const payment = await job.step("charge", () =>
    payments.charge(order, { key: `order-${order}` }),
  );
  await job.step("mail", () => mailer.send(payment));
});

const exportReport = defineJob<{ pages: number }>("report.export", {
  timeout: "6h",
  heartbeatTimeout: "1m",
});

worker.handle(exportReport, async ({ pages }, job) => {
  for (let page = job.resume<number>() ?? 0; page < pages; page++) {
    job.throwIfStopped();
    await storage.writePage(page);
    job.checkpoint(page + 1);
    job.progress(page + 1, pages, { unit: "pages" });
  }
});

worker.handle(importRows, ({ rows }, job) => {
  job.log(`${rows.length} rows read`);
});

worker.handle(setBalance, async ({ account, cents }, job) => {
  await database.query(
    "UPDATE accounts SET cents = $2, fence = $3 WHERE id = $1 AND fence <= $3",
    [account, cents, job.fence],
  );
});

worker.handle(createInvoice, async ({ order }, job) => {
  await storage.writeInvoice(order);
  if (job.replayOf === undefined) await mailer.send(`invoice-${order}`);
});

const resize = defineJob("image.resize", {
  version: 2,
  // Version 1 has no width.
  input: z.object({ image: z.string(), width: z.number().default(800) }),
});

worker.handle(resize, ({ width }) => width, { versions: [1, 2] });

worker.handleGroup(
  insert,
  async (jobs) => {
    const ids = await database.insert(jobs.map((job) => job.input.name));
    jobs.forEach((job, index) => job.succeed(ids[index]!));
  },
  { size: 100, wait: "50ms" },
);

worker.handle(summarise, async ({ key }) => (await storage.read(key)).length);

worker.handle(releaseStock, ({ order }) => record(order));

function example(
  name: string,
  failures: typeof errors,
  run: (server: TestServer) => Promise<void>,
) {
  const body = (server: TestServer) => {
    [calls, errors] = [[], failures];
    server.redirect(muster);
    server.work(worker);
    return run(server);
  };
  test(name, withTestServer(body));
}

example("worker", [], async () => {
  assert.equal(await (await muster.enqueue(measure, { text: "example" })).result(), 7);
});

example(
  "errors",
  [new Error(), new MailboxFull(), new AddressInvalid()],
  async (server) => {
    const job = await muster.enqueue(sendMail, { to: "ada@example.org" });
    await server.advance("1h");
    assert.deepEqual([(await job.get()).state, calls.length], ["retrying", 2]);
    await server.advance("10s");
    assert.deepEqual([(await job.get()).state, calls.length], ["dead", 3]);
  },
);

example("redrive", [new AddressInvalid()], async (server) => {
  const jobId = (await muster.enqueue(sendMail, { to: "ada@example.org" })).id;
  await server.drain();
  const redriven = await muster.job(jobId).redrive();
  assert.equal((await redriven.wait()).state, "succeeded");
});

example("throttling", [new TooManyRequests()], async (server) => {
  await muster.enqueue(syncCustomer, { customer: 1 });
  await server.drain();
  await muster.enqueue(syncCustomer, { customer: 2 });
  await server.advance("29s");
  assert.equal(calls.length, 1);
  await server.advance("1s");
  assert.equal(calls.length, 3);
});

example("only failed items are retried", [undefined, new Error()], async (server) => {
  await muster.enqueue(archiveFiles, { paths: ["a", "b", "c"] });
  await server.advance("1m");
  assert.deepEqual(calls, ["a", "b", "c", "b"]);
});

example("steps", [undefined, new Error()], async (server) => {
  await muster.enqueue(completeOrder, { order: 17 });
  await server.advance("1m");
  assert.deepEqual(calls, [17, "payment-17", "payment-17"]);
});

example("checkpoint", [undefined, new Error()], async (server) => {
  const job = await muster.enqueue(exportReport, { pages: 3 });
  await server.advance("1m");
  assert.deepEqual(calls, [0, 1, 1, 2]);
  assert.equal((await job.get()).progress?.done, 3);
});

example("log", [], async () => {
  const { history } = await (
    await muster.enqueue(importRows, { rows: ["a", "b"] })
  ).wait();
  assert.equal(history[0]?.log[0]?.text, "2 rows read");
});

example("fencing token", [], async () => {
  const { history } = await (
    await muster.enqueue(setBalance, { account: 17, cents: 950 })
  ).wait();
  assert.deepEqual(calls, [[17, 950, history[0]?.fence]]);
});

example("cancel", [], async (server) => {
  const job = await muster.enqueue(
    charge,
    { order: 17, cents: 950 },
    { delay: "1h", onCancel: releaseStock.with({ order: 17 }) },
  );
  await job.cancel({ grace: "10s" });
  await server.drain();
  assert.deepEqual([(await job.get()).state, calls], ["cancelled", [17]]);
});

example("replay", [], async (server) => {
  const jobId = (await muster.enqueue(createInvoice, { order: 17 })).id;
  await server.drain();
  const replayed = await muster.job(jobId).replay();
  await replayed.wait();
  assert.deepEqual(calls, [17, "invoice-17", 17]);
});

example("versions", [], async () => {
  const old = await muster.enqueue(defineJob("image.resize"), { image: "a" });
  const current = await muster.enqueue(resize, { image: "a", width: 200 });
  assert.deepEqual([await old.result(), await current.result()], [800, 200]);
});

example("group", [], async () => {
  const jobs = await muster.enqueueMany(
    ["a", "bb"].map((name) => insert.with({ name })),
  );
  assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), [1, 2]);
});

example("reference to large data", [], async () => {
  const data = new Uint8Array(20_000_000);
  await storage.write("uploads/17.csv", data);
  const job = await muster.enqueue(summarise, { key: "uploads/17.csv" });
  assert.equal(await job.result(), data.length);
});
