// The manual's examples of durable functions.

import assert from "node:assert/strict";
import { test } from "node:test";
import { ChildFailed, defineJob, Muster, Permanent } from "muster-jobs";
import { testJob, type TestServer, withTestServer } from "muster-jobs/testing";

const review = defineJob<{ expense: number }, string>("expense.review");
const hold = defineJob<{ order: number }, boolean>("order.hold");
const plan = defineJob<{ city: string }, string[]>("trip.plan");
const book = defineJob<{ item: string; city: string }, string>("trip.book");
const cancel = defineJob<{ booking: string }>("trip.cancel");
const totalWords = defineJob<{ files: string[] }, number>("text.total");
const countWords = defineJob<{ file: string }, number>("text.count");
const likes = defineJob<{ post: number; count: number }>("post.likes");

const sent: string[] = [];
const mailer = { send: async (text: string) => void sent.push(text) };
const refunded: string[] = [];
const payments = {
  charge: async (_order: number, _options: { key: string }) => {},
  refundIfCharged: async ({ key }: { key: string }) => void refunded.push(key),
};
let shipments = 0;
const carrier = {
  async ship(order: number) {
    if (order === 18) throw new Permanent("Unknown address");
    if (++shipments === 1) throw new Error("Busy");
    return "parcel-1";
  },
};
const cancelled: string[] = [];
const muster = new Muster();
const worker = muster
  .worker()
  .handle(countWords, ({ file }) => (file === "a.txt" ? 3 : 2))
  .handle(cancel, ({ booking }) => cancelled.push(booking))
  .handle(book, ({ item, city }) => {
    if (item === "car" && city === "Atlantis") throw new Permanent("Sold out");
    return item;
  });

worker.handle(review, async ({ expense }, job) => {
  await job.step("ask", () => mailer.send(`Please review ${expense} (job ${job.id})`));
  const signal = await job.receive<{ by: string }>("approval", { timeout: "3d" });
  if (!signal) return "not reviewed in time";
  await job.sleepFor("cooling-off", "1d");
  return `approved by ${signal.payload.by}`;
});

worker.handle(hold, async (_, job) => {
  const first = await job.race([job.receive("paid"), job.sleepFor("limit", "1h")]);
  return first.name === "paid";
});

worker.handle(plan, async ({ city }, job) => {
  const bookings: string[] = [];
  try {
    for (const item of ["flight", "hotel", "car"]) {
      bookings.push(await job.call(`book-${item}`, book, { item, city }));
    }
  } catch (error) {
    if (!(error instanceof ChildFailed)) throw error;
    for (const booking of bookings.toReversed()) {
      await job.call(`cancel-${booking}`, cancel, { booking });
    }
    throw error;
  }
  return bookings;
});

worker.handle(totalWords, async ({ files }, job) => {
  const children = files.map((file) =>
    job.start(`count-${file}`, countWords, { file }),
  );
  const counts = await job.gather(children);
  return counts.reduce((sum, count) => sum + count, 0);
});

const refund = defineJob<{ order: number }>("order.refund");
const fulfil = defineJob<{ order: number }, string>("order.fulfil", {
  onFailure: refund,
});

worker.handle(refund, ({ order }) =>
  payments.refundIfCharged({ key: `order-${order}` }),
);

worker.handle(fulfil, async ({ order }, job) => {
  await job.step("charge", () => payments.charge(order, { key: `order-${order}` }));
  return job.step("ship", () => carrier.ship(order), { attempts: 5 });
});

worker.handle(likes, async ({ post, count }, job) => {
  let received = 0;
  while (await job.receive("like", { timeout: "1h" })) {
    count++;
    if (++received === 50) return job.continueWith({ post, count });
  }
  await job.step("notify", () => mailer.send(`Post ${post} has ${count} new likes`));
});

function example(name: string, run: (server: TestServer) => Promise<void>) {
  const body = (server: TestServer) => {
    server.redirect(muster);
    server.work(worker);
    return run(server);
  };
  test(name, withTestServer(body));
}

example("approval", async (server) => {
  const decided = await muster.enqueue(review, { expense: 17 });
  const ignored = await muster.enqueue(review, { expense: 18 });
  const jobId = decided.id;
  await server.advance("2d");
  await muster.job(jobId).signal("approval", { by: "Ada" });
  await server.advance("1d");
  assert.equal(await decided.result(), "approved by Ada");
  assert.equal(await ignored.result(), "not reviewed in time");
});

example("saga", async () => {
  assert.deepEqual(await (await muster.enqueue(plan, { city: "Lisbon" })).result(), [
    "flight",
    "hotel",
    "car",
  ]);
  assert.equal(
    (await (await muster.enqueue(plan, { city: "Atlantis" })).wait()).state,
    "dead",
  );
  assert.deepEqual(cancelled, ["hotel", "flight"]);
});

example("fan-out", async () => {
  const job = await muster.enqueue(totalWords, { files: ["a.txt", "b.txt"] });
  assert.equal(await job.result(), 5);
});

example("step retries and failure hook", async (server) => {
  const shipped = await muster.enqueue(fulfil, { order: 17 });
  await server.advance("1m");
  assert.equal(await shipped.result(), "parcel-1");
  const { onFailure } = await (await muster.enqueue(fulfil, { order: 18 })).wait();
  assert.ok(onFailure);
  await muster.job(onFailure).result();
  assert.deepEqual(refunded, ["order-18"]);
});

example("entity", async (server) => {
  const post = 17;
  for (const user of [...Array(51).keys(), 0]) {
    const start = likes.with({ post, count: 0 }, { unique: { key: `post:${post}` } });
    await muster.signalWithStart(start, "like", null, { id: `user-${user}` });
  }
  await server.advance("2h");
  assert.equal(sent.at(-1), "Post 17 has 51 new likes");
});

test("race", async () => {
  const signals = { paid: [{}] };
  assert.equal((await testJob(hold, worker, { order: 17 }, { signals })).result, true);
  assert.equal((await testJob(hold, worker, { order: 17 })).result, false);
});

test("without a server", async () => {
  const signals = { approval: [{ by: "Ada" }] };
  const approved = await testJob(review, worker, { expense: 17 }, { signals });
  assert.equal(approved.result, "approved by Ada");
  const ignored = await testJob(review, worker, { expense: 17 });
  assert.equal(ignored.result, "not reviewed in time");
});
