// Worker behaviour that a real node does not produce on demand, tested against a scripted one.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http2";
import { test } from "node:test";
import { connectNodeAdapter } from "@connectrpc/connect-node";
import { defineJob, Muster } from "muster-jobs";
import { WorkerService } from "muster-jobs/proto/workers";
import { QUIET, run, until } from "./support.js";

const job = defineJob("scripted");
const leased = (number, fence = BigInt(number)) => ({ id: `job-${number}`, kind: job.kind, tenant: "default", fence });

/** Starts a worker whose node sends the frames of `script(session)` on each session. Returning ends the stream. */
async function scripted(t, options, handler, script) {
  const sessions = [];
  async function* work(requests) {
    const session = { number: sessions.length, frames: [] };
    session.all = (field) => session.frames.flatMap((frame) => frame[field]);
    session.reports = (count) => until(`${count} reports arrive`, () => session.all("reports").length >= count);
    sessions.push(session);
    session.closed = (async () => {
      for await (const { frame } of requests) if (frame.case === "work") session.frames.push(frame.value);
    })().catch(() => {});
    yield { frame: { case: "welcome", value: { sessionTtl: { seconds: 600n } } } };
    for await (const value of script(session)) yield { frame: { case: "work", value } };
  }
  const server = createServer(connectNodeAdapter({ routes: (router) => router.rpc(WorkerService.method.work, work) }));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const muster = new Muster({ address: `127.0.0.1:${server.address().port}`, onlyGivenAddresses: true });
  void run(t, muster.worker({ logger: QUIET, ...options }).handle(job, handler));
  t.after(() => server.close());
  return (number) =>
    until(`session ${number} has sent a frame`, () => sessions[number]?.frames.length && sessions[number]);
}

const acknowledge = (session) => ({
  acks: session.all("reports").map(({ jobId, fence }) => ({ jobId, fence, result: 1 })),
});

test("an unacknowledged report is sent again with its log and its 64-bit fence", async (t) => {
  const fence = 2n ** 63n + 1n;
  const session = await scripted(
    t,
    { concurrency: 3 },
    (_, context) => context.log(String(context.fence)),
    async function* (current) {
      if (current.number === 0) yield { jobs: [leased(1, fence)] };
      await current.reports(1);
      if (current.number === 0) return;
      yield acknowledge(current);
      await current.closed;
    },
  );
  const [{ reports, notes, credits }] = (await session(1)).frames;
  assert.deepEqual(
    [reports[0].fence, reports[0].outcome.case, notes[0].log.lines[0].text, credits],
    [fence, "succeeded", String(fence), 3],
  );
});

test("a drained worker announces no credits, even after reconnecting", async (t) => {
  const session = await scripted(
    t,
    {},
    () => {},
    async function* (current) {
      if (current.number > 0) return await current.closed;
      yield { drained: true };
      await until("the worker is quiet", () => current.frames.at(-1)?.quiet);
    },
  );
  const [{ credits, quiet }] = (await session(1)).frames;
  assert.deepEqual([credits, quiet], [0, true]);
});

test("an unstarted job is cancelled at once, and a lost lease is not reported", async (t) => {
  let started = 0;
  const handler = (_, { signal }) => (started++, once(signal, "abort"));
  const session = await scripted(t, { concurrency: 1, prefetch: 1 }, handler, async function* (current) {
    await until("the credits arrive", () => current.frames.length);
    yield { jobs: [leased(1), leased(2)] };
    await until("the first job runs", () => started);
    yield { stops: [{ jobId: "job-2", fence: 2n, reason: 1 }] };
    await current.reports(1);
    yield { ...acknowledge(current), stops: [{ jobId: "job-1", fence: 1n, reason: 2 }] };
    await current.closed;
  });
  const first = await session(0);
  await until("both slots are returned", () => first.all("credits").reduce((sum, credits) => sum + credits) === 4);
  assert.deepEqual(
    [started, first.all("reports").map(({ jobId, outcome }) => [jobId, outcome.case])],
    [1, [["job-2", "cancelled"]]],
  );
});

test("large reports are split over several frames", async (t) => {
  const count = 350;
  const result = "x".repeat(64_000);
  const session = await scripted(
    t,
    { concurrency: count },
    () => result,
    async function* (current) {
      yield { jobs: Array.from({ length: count }, (_, index) => leased(index + 1)) };
      await current.reports(count);
      yield acknowledge(current);
      await current.closed;
    },
  );
  const first = await session(0);
  await first.reports(count);
  assert.ok(first.frames.every(({ reports }) => reports.length * result.length < 10 << 20));
});
