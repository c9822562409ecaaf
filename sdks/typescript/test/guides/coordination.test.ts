// The manual's examples of children, batches, workflows, events and schedules.

import assert from "node:assert/strict";
import { test } from "node:test";
import { defineJob, Muster, Permanent } from "muster-jobs";
import { type TestServer, withTestServer } from "muster-jobs/testing";

const split = defineJob<{ pages: number }>("document.split");
const renderPage = defineJob<{ page: number }>("page.render");
const sendSummary = defineJob("summary.send");
const fetchFile = defineJob<{ url: string }, string[]>("file.fetch");
const load = defineJob("rows.load");
const pageOnCall = defineJob("on-call.page");
const sendReceipt = defineJob<{ order: number }>("receipt.send");
const ship = defineJob<{ order: number }, string>("order.ship");
const report = defineJob("report.create");

let ran: unknown[] = [];
const muster = new Muster();
const worker = muster
  .worker()
  .handle(renderPage, ({ page }) => ran.push(page))
  .handle(sendSummary, () => ran.push("summary"))
  .handle(pageOnCall, () => ran.push("alarm"))
  .handle(sendReceipt, ({ order }) => ran.push(order))
  .handle(report, (_, job) =>
    ran.push(job.metadata["muster-scheduled-for"]?.slice(0, 16)),
  )
  .handle(fetchFile, ({ url }) => {
    if (!url) throw new Permanent("No URL");
    return ["first", "second"];
  });

worker.handle(split, ({ pages }, job) => {
  for (let page = 0; page < pages; page++) job.onSuccess(renderPage, { page });
});

worker.handle(load, (_, job) => {
  const rows = job.parents.fetch?.result as string[];
  return rows.length;
});

worker.handle(ship, (_, job) => {
  const approval = job.event?.payload as { by: string };
  return `approved by ${approval.by}`;
});

function example(name: string, run: (server: TestServer) => Promise<void>) {
  const body = (server: TestServer) => {
    ran = [];
    server.redirect(muster);
    server.work(worker);
    return run(server);
  };
  test(name, withTestServer(body, { startTime: new Date("2030-01-01") }));
}

example("children", async (server) => {
  await muster.enqueue(split, { pages: 3 });
  await server.drain();
  assert.deepEqual(ran.sort(), [0, 1, 2]);
});

example("batch", async (server) => {
  const pages = [0, 1, 2];
  const batch = await muster.openBatch({
    name: "import",
    onSuccess: sendSummary.with({}),
  });
  await batch.add(pages.map((page) => renderPage.with({ page })));
  await batch.seal();
  await server.drain();
  assert.deepEqual([ran.pop(), ran.sort()], ["summary", pages]);
});

for (const url of ["https://example.org/data.csv", ""]) {
  example(`workflow with the URL "${url}"`, async (server) => {
    const workflow = await muster.runWorkflow({
      fetch: fetchFile.with({ url }),
      load: { run: load.with({}), after: ["fetch"] },
      alarm: { run: pageOnCall.with({}), after: [{ name: "fetch", need: "failed" }] },
    });
    await server.drain();
    const { result } = await muster.job((await workflow.get()).jobs.load!.id).get();
    assert.deepEqual([result, ran], url ? [2, []] : [undefined, ["alarm"]]);
  });
}

example("event rule", async (server) => {
  await muster.events.setRule("receipt", { event: "order.paid", job: sendReceipt });
  await muster.events.publish("order.paid", { order: 7 }, { id: "payment-17" });
  await server.drain();
  assert.deepEqual(ran, [7]);
});

example("wait for an event", async () => {
  const waitFor = { name: "order.approved", key: "order-7", timeout: "72h" } as const;
  const job = await muster.enqueue(ship, { order: 7 }, { waitFor });
  await muster.events.publish("order.approved", { by: "Ada" }, { key: "order-7" });
  assert.equal(await job.result(), "approved by Ada");
});

example("schedule", async (server) => {
  await muster.schedules.set("nightly", report.with({}), {
    cron: "0 2 * * *",
    zone: "Europe/Berlin",
  });
  await server.advance("2d");
  assert.deepEqual(ran, ["2030-01-01T01:00", "2030-01-02T01:00"]);
});
