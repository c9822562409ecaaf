import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { defineJob, Muster } from "muster-jobs";
import { Cluster, run, until, WAIT } from "./support.js";

describe("three nodes", () => {
  let cluster;
  before(async () => (cluster = await Cluster.start({ size: 3 })));
  after(() => cluster.stop());

  /** A worker that is connected to the given node and has learned the others. */
  async function connect(t, address, job, handler) {
    const muster = new Muster({ address, timeout: "90s" });
    t.after(() => muster.close());
    const log = [];
    const logger = { info: (line) => log.push(line), warn: (line) => log.push(line) };
    const worker = muster.worker({ logger, sessionTtl: "8s" }).handle(job, handler);
    const learned = t.mock.method(worker.scope.backend, "addNode");
    void run(t, worker);
    await until("the worker knows all nodes", () => learned.mock.callCount() === 2);
    return { muster, log };
  }

  test("a running job finishes while its node is drained and new jobs arrive elsewhere", async (t) => {
    const follower = ((await cluster.leader()) + 1) % 3;
    const job = defineJob("moving");
    let release;
    const { muster, log } = await connect(t, cluster.addresses[follower], job, (input) =>
      input === "long" ? new Promise((resolve) => (release = resolve)) : input,
    );
    const long = await muster.enqueue(job, "long");
    await until("the job runs", () => release);
    await cluster.call("ClusterService/DrainNode", { nodeId: String(follower + 1) });
    await until("the worker has moved", () => log.filter((line) => line.startsWith("Connected")).length > 1);
    assert.equal(await (await muster.enqueue(job, "short")).result(WAIT), "short");
    release("done");
    assert.deepEqual(
      (await long.wait(WAIT)).history.map((attempt) => attempt.end),
      ["succeeded"],
    );
    await until(
      "the old session is closed",
      async () => (await cluster.call("WorkerService/ListWorkers")).workers.length === 1,
    );
    await cluster.call("ClusterService/UndrainNode", { nodeId: String(follower + 1) });
  });

  test("no job is lost or duplicated when the leader, the only given node, is killed", async (t) => {
    const leader = await cluster.leader();
    const job = defineJob("failover", { maxCrashes: 100 });
    const { muster } = await connect(t, cluster.addresses[leader], job, (input, { step }) =>
      step("double", () => 2 * input),
    );
    const watched = await muster.enqueue(defineJob("watched"), {});
    const updates = watched.watch();
    assert.equal((await updates.next()).value.state, "available");

    const jobs = [];
    const produce = async (lane) => {
      for (let index = lane; index < 120; index += 8) {
        const pending = muster.enqueue(job, index);
        if (index === 40) setImmediate(() => cluster.nodes[leader].kill("SIGKILL"));
        jobs[index] = await pending;
      }
    };
    await Promise.all(Array.from({ length: 8 }, (_, lane) => produce(lane)));
    assert.ok(jobs.every(({ existed }) => !existed));
    for (const [index, handle] of jobs.entries()) assert.equal(await handle.result(WAIT), 2 * index);
    const survivor = cluster.addresses[await cluster.leader()];
    assert.equal(
      (await cluster.call("JobService/ListJobs", { kind: "failover", pageSize: 1000 }, survivor)).jobs.length,
      120,
    );
    await watched.cancel();
    assert.equal((await updates.next()).value.state, "cancelled");
    await updates.return();
  });
});
