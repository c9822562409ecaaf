import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { setImmediate, setTimeout } from "node:timers/promises";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import { ChildFailed, defineJob, Keyring, Muster, Permanent } from "muster-jobs";
import { withTestServer } from "muster-jobs/testing";
import { createLimiter } from "./limiter.js";
import { Cluster, MUSTER, path, QUIET, run, startWorker, until, WAIT } from "./support.js";

const exporter = new InMemorySpanExporter();
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();

describe("durable functions", { concurrency: 4 }, () => {
  let cluster, muster;
  before(async () => {
    cluster = await Cluster.start();
    muster = new Muster({ address: cluster.address, timeout: "90s" });
  });
  after(() => cluster.stop());
  const worker = (options, client = muster) => client.worker({ logger: QUIET, sessionTtl: "60s", ...options });
  const suspendedOn = (job, step) =>
    until(`the job waits for ${step}`, async () => {
      const info = await job.get();
      assert.equal(info.error, undefined);
      return info.suspended && info.timeline.some(({ name, awaited }) => awaited && name === step) && info;
    });

  for (const encrypted of [false, true]) {
    test(`one slot runs a function with every type of step, ${encrypted ? "with" : "without"} encryption`, async (t) => {
      const vectors = JSON.parse(readFileSync(path("../../conformance/encryption-vectors.json"), "utf8"));
      const keyring = encrypted ? Keyring.parse(JSON.stringify(vectors.keyring)) : null;
      const client = new Muster({ address: cluster.address, timeout: "90s", keyring });
      const [fulfil, pack] = ["fulfil", "pack"].map((kind) => defineJob(`${kind}.${encrypted}`));
      const big = 2n ** 63n;
      const handlers = worker({ concurrency: 1 }, client)
        .handle(pack, (box) => (box === "broken" ? Promise.reject(new Permanent("no box")) : { box }))
        .handle(fulfil, async (_, job) => {
          const shipped = job.expect("shipped", { event: "shipped", key: job.id, onlyNew: true });
          await job.step("ship", () => client.events.publish("shipped", "ups", { key: job.id }).then(() => "sent"));
          const boxes = await job.gather(
            [big, null].map((box, n) => job.start(`pack-${n}`, pack, box, { compress: true })),
          );
          const failures = [
            await job.call("broken", pack, "broken").catch((error) => error),
            await job
              .step("pay", () => Promise.reject(new Error("declined")), { recordErrors: true })
              .catch((error) => error),
          ].map(({ name, error }) => `${name}: ${error.message}`);
          const late = await job.receive("late", { timeout: 1 });
          const signals = [await job.receive("approval"), await job.receive("approval")];
          return [(await shipped).payload, boxes, failures, late ?? "timeout", signals.map(({ payload }) => payload)];
        });
      const stats = run(t, handlers);
      const job = await client.enqueue(fulfil, {});
      assert.equal((await job.signal("approval", { by: "ada" }, { id: "first" })).number, 1);
      assert.equal((await job.signal("approval", { by: "ada" }, { id: "first" })).existed, true);
      const { timeline } = await suspendedOn(job, "approval");
      const step = (name) => timeline.find((item) => item.name === name);
      assert.deepEqual(
        ["approval", "shipped", "ship", "pack-0"].map((name) => step(name).value),
        [{ by: "ada" }, "ups", "sent", { box: big }],
      );
      assert.deepEqual([step("late").state, step("broken").error.message], ["timedOut", "no box"]);
      assert.equal((await client.job(step("pack-0").child.id).get()).parentStep, "pack-0");
      if (encrypted)
        assert.equal(
          (await muster.job(job.id).get()).timeline.find(({ name }) => name === "approval").value,
          undefined,
        );
      await job.signal("approval", null);
      assert.deepEqual(await job.result(WAIT), [
        "ups",
        [{ box: big }, { box: null }],
        ["ChildFailed: no box", "StepFailed: declined"],
        "timeout",
        [{ by: "ada" }, null],
      ]);
      await assert.rejects(job.signal("approval"), { name: "NotDoneError", reason: "JOB_FINISHED" });
      await handlers.stop();
      assert.equal((await stats).suspended, (await job.get()).suspensions);
    });
  }

  test("a supervised worker resumes an isolated handler, and shuts down while it is suspended", async (t) => {
    const child = startWorker(t, "durable-handlers.js", { MUSTER_ADDRESS: cluster.address });
    for (const kind of ["supervised.late", "isolated.late"])
      assert.equal(await (await muster.enqueue(defineJob(kind), {})).result(WAIT), 42);
    const job = await muster.enqueue(defineJob("supervised.parent"), {});
    await suspendedOn(job, "number");
    await job.signal("number", 21);
    const { timeline, history } = await suspendedOn(job, "stop");
    assert.deepEqual([timeline[1].value, history.at(-1).suspended], [42, true]);
    child.kill("SIGTERM");
    assert.equal(await child.exited, 0);
    assert.doesNotMatch(child.output, /WARN/);
    assert.equal(await job.cancel(), "cancelled");
  });

  test("jobs whose requests queue behind a shared limiter finish, and leak no permit", async (t) => {
    const approval = defineJob("limited");
    const limit = createLimiter(2);
    const ask = (job) => setTimeout(50).then(() => muster.job(job.id).signal("go", job.id, { id: "go" }));
    const handler = (_, job) => Promise.all([job.receive("go"), limit(() => job.step("ask", () => ask(job)))]);
    void run(t, worker().handle(approval, handler));
    for (const job of await muster.enqueueMany(Array.from({ length: 6 }, () => approval.with({}))))
      assert.equal((await job.result(WAIT))[0].payload, job.id);
    await until("all permits are free", () => limit.free === 2);
  });

  test("a suspension becomes final at the attempt's timeout, and is rechecked if its worker has gone", async (t) => {
    const [watched, orphaned] = ["watched", "orphaned"].map((kind) => defineJob(kind, { timeout: "2s" }));
    const handler = (_, job) => job.receive("never");
    const waitOf = async ({ id }) => JSON.stringify(await cluster.call("JobService/ExplainJob", { id }));
    const first = worker().handle(orphaned, handler);
    void run(t, first);
    void run(t, worker().handle(watched, handler));
    const [idle, left] = await muster.enqueueMany([watched.with({}), orphaned.with({})]);
    await suspendedOn(left, "never");
    await first.stop();
    await until(
      "the recheck is removed",
      async () => /"pending"/.test(await waitOf(idle)) && !/recheckAt/.test(await waitOf(idle)),
    );
    await until("the job is rechecked", async () => (await left.get()).state === "available");
    assert.equal((await idle.get()).suspensions, 1);
  });

  test("a lingering run receives its signal without a suspension, and suspends at a shutdown", async (t) => {
    const patient = defineJob("lingering");
    const handlers = worker({ drainTimeout: "1h" }).handle(patient, async (_, job) => {
      await job.receive("first");
      await job.receive("never");
    });
    void run(t, handlers);
    const job = await muster.enqueue(patient, {});
    const [{ fence }] = (await suspendedOn(job, "first")).history;
    const amendments = [{ jobId: job.id, fence: String(fence), linger: "3600s" }];
    await cluster.call("WorkerService/AmendSuspensions", { amendments });
    await until("the job runs again", async () => (await job.get()).state === "running");
    await job.signal("first");
    await until("the next wait opens", async () => (await job.get()).timeline.length === 2);
    await handlers.stop();
    assert.equal((await job.get()).suspensions, 2);
    await until("the job is rechecked", async () => (await job.get()).state === "available");
  });

  test("a signal that arrives during the last step is retained, or goes to a successor", async (t) => {
    const cart = defineJob("cart", { unique: { key: "cart" } });
    const send = (item) => muster.signalWithStart(cart.with([]), "item", item, { id: item });
    const handlers = worker().handle(cart, async (items, job) => {
      const { payload } = await job.receive("item");
      if (payload === "a") return job.continueWith([...items, payload]);
      if (payload === "b") await job.step("last", () => send("c").then(() => {}));
      return [...items, payload, job.generation];
    });
    const first = await send("a");
    const [second, repeated] = [await send("b"), await send("a")];
    assert.deepEqual([first.started, second.started, second.id, repeated.existed], [true, false, first.id, true]);
    const plain = defineJob("unread");
    handlers.handle(plain, (_, job) => job.step("last", () => muster.job(job.id).signal("item", 7)));
    void run(t, handlers);
    const { result, successor } = await first.wait(WAIT);
    assert.deepEqual(
      [result, await muster.job(successor).result(WAIT)],
      [
        ["a", "b", 1],
        ["c", 0],
      ],
    );
    const { unreadSignals, timeline } = await (await muster.enqueue(plain, {})).wait(WAIT);
    assert.deepEqual([unreadSignals, timeline.find(({ unread }) => unread).value], [1, 7]);
  });

  test("a failure hook reads the encrypted steps of a job whose step has used its tries", async (t) => {
    const vectors = JSON.parse(readFileSync(path("../../conformance/encryption-vectors.json"), "utf8"));
    const keyring = Keyring.parse(JSON.stringify(vectors.keyring));
    const client = new Muster({ address: cluster.address, timeout: "90s", keyring });
    const undo = defineJob("order.undo");
    const order = defineJob("order", { onFailure: undo });
    const ship = t.mock.fn(() => (ship.mock.callCount() < 3 ? Promise.reject(new Error("no truck")) : "shipped"));
    void run(
      t,
      worker({}, client)
        .handle(undo, (input, { failedJob: { steps } }) => [input, steps.pay.value, steps.ship.error.message])
        .handle(order, async (_, job) => {
          await job.step("pay", () => "charge-1");
          return job.step("ship", ship, { attempts: 2, backoff: { type: "fixed", delay: 10 } });
        }),
    );
    const job = await client.enqueue(order, 17);
    const { state, onFailure, timeline } = await job.wait(WAIT);
    assert.deepEqual([state, timeline.find(({ retried }) => retried).name], ["dead", `ship~1~${job.id.slice(-8)}`]);
    assert.deepEqual(await client.job(onFailure).result(WAIT), [17, "charge-1", "no truck"]);
    await assert.rejects(job.redrive(), { reason: "FAILURE_HANDLED" });
    assert.equal(await (await job.redrive({ keepSteps: true })).result(WAIT), "shipped");
  });

  test("a redrive restarts the failed children, unless the handler compensated for them", async (t) => {
    const [saga, part] = [defineJob("saga"), defineJob("saga.part")];
    let broken = true;
    void run(
      t,
      worker()
        .handle(part, () => (broken ? Promise.reject(new Permanent("broken")) : "fine"))
        .handle(saga, async (compensates, job) => {
          try {
            return await job.gather([job.start("a", part), job.start("b", part)]);
          } catch (error) {
            if (compensates && error instanceof ChildFailed) await job.step("undo", () => {});
            throw error;
          }
        }),
    );
    const [plain, compensated] = await muster.enqueueMany([saga.with(false), saga.with(true)]);
    for (const job of [plain, compensated]) {
      const { state, error } = await job.wait(WAIT);
      assert.deepEqual([state, error.class], ["dead", "ChildFailed"]);
    }
    broken = false;
    assert.deepEqual(await (await plain.redrive()).result(WAIT), ["fine", "fine"]);
    const again = await compensated.redrive();
    assert.equal((await again.wait(WAIT)).state, "dead");
    assert.deepEqual(await (await again.redrive({ fromStep: "a" })).result(WAIT), ["fine", "fine"]);
  });

  test("a redrive emits its warnings", async (t) => {
    const warn = t.mock.method(process, "emitWarning", () => {});
    const job = await muster.enqueue(defineJob("unpaid"), undefined, { waitFor: { name: "paid" } });
    await job.cancel();
    await job.redrive();
    assert.ok(warn.mock.calls.some((call) => call.arguments[1]?.code === "EVENT_MISSED"));
  });

  test("a failure that is read again stays compensated", async (t) => {
    const [saga, part] = [defineJob("reread"), defineJob("reread.part")];
    const book = t.mock.fn(() => Promise.reject(new Permanent("broken")));
    void run(
      t,
      worker()
        .handle(part, book)
        .handle(saga, async (_, job) => {
          const booking = job.start("book", part);
          await job.gather([booking]).catch(() => job.step("undo", () => {}));
          await booking;
        }),
    );
    const job = await muster.enqueue(saga);
    assert.equal((await job.wait(WAIT)).state, "dead");
    assert.equal((await (await job.redrive()).wait(WAIT)).state, "dead");
    assert.equal(book.mock.callCount(), 1);
  });

  test("awaiting an earlier child after a failure is not a compensation", async (t) => {
    const [parent, part] = [defineJob("patient"), defineJob("patient.part")];
    let broken = true;
    void run(
      t,
      worker()
        .handle(part, (name) => (broken && name === "a" ? Promise.reject(new Permanent("broken")) : name))
        .handle(parent, async (_, job) => {
          const [a, b] = ["a", "b"].map((name) => job.start(name, part, name));
          try {
            return await a;
          } finally {
            await b;
          }
        }),
    );
    const job = await muster.enqueue(parent, {});
    assert.equal((await job.wait(WAIT)).state, "dead");
    broken = false;
    assert.equal(await (await job.redrive()).result(WAIT), "a");
  });

  test("a wait for a signal that has already arrived is opened once, before the next step runs", async (t) => {
    const client = new Muster({ address: cluster.address, timeout: "90s" });
    const early = defineJob("early", { queue: "early" });
    const calls = [];
    const handlers = worker({}, client).handle(early, async (_, job) => {
      const { payload } = await job.receive("go");
      return job.step("use", () => payload);
    });
    const { backend } = handlers.scope;
    const call = backend.call.bind(backend);
    t.mock.method(backend, "call", (method, request, options) => {
      if (method.name.match(/Steps?$/) && !request.wait)
        calls.push(`${method.name} ${(request.step ?? request.steps[0]).name}`);
      return call(method, request, options);
    });
    const job = await muster.enqueue(early, {});
    await job.signal("go", 7);
    void run(t, handlers);
    assert.deepEqual([await job.result(WAIT), calls], [7, ["OpenSteps go", "KeepStep use"]]);
  });

  test("replaying another branch's step after a failure is not a compensation", async (t) => {
    const [parent, part] = [defineJob("branches"), defineJob("branches.part")];
    let broken = true;
    const gate = defineJob("branches.gate");
    void run(
      t,
      worker()
        .handle(gate, async (_, job) => {
          if (!broken) return "fine";
          await job.receive("fail");
          throw new Permanent("broken");
        })
        .handle(part, () => {})
        .handle(parent, async (_, job) => {
          const sibling = async () => {
            await job.call("part", part);
            // The failure reaches the handler first, because this step runs again in each replay.
            await job.step("slow", () => setImmediate().then(setImmediate).then(assert.fail)).catch(() => {});
            await job.step("next", () => {});
            await job.sleepFor("nap", 0);
          };
          const [first] = await Promise.allSettled([job.call("gate", gate), sibling()]);
          if (first.status === "rejected") throw first.reason;
          return first.value;
        }),
    );
    const job = await muster.enqueue(parent, {});
    const { timeline } = await until("the other branch finishes", async () => {
      const info = await job.get();
      return info.suspended && info.timeline.some(({ name, state }) => name === "nap" && state === "succeeded") && info;
    });
    await muster.job(timeline.find(({ name }) => name === "gate").child.id).signal("fail");
    assert.equal((await job.wait(WAIT)).state, "dead");
    broken = false;
    assert.equal(await (await job.redrive()).result(WAIT), "fine");
  });

  test("a redrive restarts a child whose failure was wrapped, unless an earlier run compensated for it", async (t) => {
    const [parent, part] = [defineJob("wrapper", { maxAttempts: 1 }), defineJob("wrapper.part")];
    let broken = true;
    void run(
      t,
      worker()
        .handle(part, () => (broken ? Promise.reject(new Permanent("broken")) : "fine"))
        .handle(parent, async (compensates, job) => {
          try {
            return await Promise.any([job.call("a", part), job.call("b", part)]);
          } catch (cause) {
            if (compensates) await job.step("undo", () => {}).then(() => job.sleepFor("settle", 50));
            throw new Error("order failed", { cause });
          }
        }),
    );
    const [plain, compensated] = await muster.enqueueMany([parent.with(false), parent.with(true)]);
    for (const job of [plain, compensated]) assert.equal((await job.wait(WAIT)).state, "dead");
    broken = false;
    assert.equal(await (await plain.redrive()).result(WAIT), "fine");
    assert.equal((await (await compensated.redrive()).wait(WAIT)).state, "dead");
  });

  test("a rejected child fails only its own wait", async (t) => {
    const [parent, child] = [defineJob("deadlock", { orderingKey: "key" }), defineJob("deadlock.child")];
    const handler = async (_, job) => {
      const [fine] = [job.start("fine", child), job.start("stuck", child, {}, { orderingKey: "key" })];
      await fine.id;
    };
    void run(t, worker().handle(parent, handler));
    const { state, error, timeline } = await (await muster.enqueue(parent, {})).wait(WAIT);
    assert.deepEqual([state, timeline.map(({ name }) => name)], ["dead", ["fine"]]);
    assert.match(error.message, /^Step "stuck" could not be opened: DEADLOCK/);
  });

  test("the enqueue rate snoozes the job without reaching the handler, and the children still finish", async (t) => {
    const quota = { enqueueRate: { count: 1, period: "2s" } };
    await cluster.call("TenantService/CreateTenant", { tenant: { name: "small", quota } });
    const client = new Muster({ address: cluster.address, timeout: "90s", tenant: "small" });
    const [parent, child] = [defineJob("quota"), defineJob("quota.child")];
    void run(
      t,
      worker({ concurrency: 1 }, client)
        .handle(child, (number) => number)
        .handle(parent, (_, job) => job.gather([job.start("a", child, 1), job.start("b", child, 2)]).catch(String)),
    );
    const { result, history } = await (await client.enqueue(parent, {})).wait(WAIT);
    assert.deepEqual(result, [1, 2]);
    assert.match(history[0].error.message, /^QUOTA_EXCEEDED/);
  });

  test("a wait inside a step function ends with the attempt's lease", async (t) => {
    // On a busy machine, an attempt can time out before its handler starts.
    const nested = defineJob("nested", { timeout: "1s", backoff: { type: "fixed", delay: 0 } });
    let thrown;
    const handler = (_, job) => {
      const signal = job.receive("never");
      return job.step("outer", () => signal).catch((error) => (thrown = error));
    };
    void run(t, worker().handle(nested, handler));
    await muster.enqueue(nested, {});
    assert.equal((await until("the handler ends", () => thrown)).reason, "leaseLost");
  });

  test("each wait has one span, children join the trace, and a suspension is no error", async (t) => {
    const [parent, child] = [
      defineJob("traced", { queue: "parents" }),
      defineJob("traced.child", { queue: "children" }),
    ];
    void run(
      t,
      // With a second slot, the parent could wait for its child without a suspension.
      worker({ concurrency: 1 })
        .handle(child, () => {})
        .handle(parent, async (_, job) => {
          await job.sleepFor("nap", 50);
          await job.call("work", child);
        }),
    );
    const traceId = randomBytes(16).toString("hex");
    const job = await muster.enqueue(parent, {}, { metadata: { traceparent: `00-${traceId}-00f067aa0ba902b7-01` } });
    const { timeline } = await job.wait(WAIT);
    const spans = exporter.getFinishedSpans().filter((span) => span.spanContext().traceId === traceId);
    assert.deepEqual(spans.map(({ name }) => name).sort(), [
      "child work",
      "process children",
      "process parents",
      "process parents",
      "process parents",
      "send children",
      "timer nap",
    ]);
    assert.ok(spans.every(({ status }) => status.code === 0));
    const [seconds, nanos] = spans.find(({ name }) => name === "timer nap").duration;
    assert.equal(Math.round(seconds * 1e3 + nanos / 1e6), timeline[0].completedAt - timeline[0].openedAt);
  });

  test(
    "the test server's clock drives timers",
    withTestServer(
      async (server) => {
        const sleeper = defineJob("sleeper");
        server.work(
          worker().handle(sleeper, async (_, job) => {
            await job.sleepFor("month", "30d");
            return (await job.receive("reply", { timeout: "1d" })) ?? "no reply";
          }),
        );
        const job = await server.muster.enqueue(sleeper, {});
        await server.advance("29d");
        assert.equal((await job.get()).suspended, true);
        await server.advance("49h");
        assert.equal((await job.get()).result, "no reply");
      },
      { binary: MUSTER },
    ),
  );
});
