// The rules of durable functions that need no server. The unit-test kit runs the worker's own code.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate, setTimeout } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { ChildFailed, defineJob, Snooze, StepFailed, Suspended } from "muster-jobs";
import { testJob, TestMuster } from "muster-jobs/testing";
import { z } from "zod";
import "./support.js";

const parent = defineJob("parent");
const child = defineJob("child", { output: z.number() });
const run = (handler, options) =>
  testJob(parent, typeof handler === "function" ? (_, job) => handler(job) : handler, {}, options);

test("the kit supplies outcomes and replays the handler, and steps and log lines happen once", async (t) => {
  const ask = t.mock.fn();
  const handler = async (job) => {
    job.log("asking");
    await job.step("ask", ask);
    const first = await job.race([job.sleepFor("limit", "3d"), job.receive("approval")]);
    if (first.name === "limit") return "not approved";
    job.log("approved");
    const shipped = job.expect("shipped", { event: "order.shipped", key: "17" });
    const sizes = await job.gather([0, 1].map((box) => job.start(`pack-${box}`, child, { box })));
    job.log("packed");
    return [first.value.payload, sizes, (await shipped).payload, await job.receive("note", { timeout: "1h" })];
  };
  const outcomes = {
    signals: { approval: [null] },
    events: { shipped: "ups" },
    childResults: { "pack-0": 3, "pack-1": 4 },
  };
  const { result, logs, suspensions, started, batchJobs } = await run(handler, outcomes);
  assert.deepEqual(result, [null, [3, 4], "ups", null]);
  assert.deepEqual([logs, suspensions, ask.mock.callCount()], [["asking", "approved", "packed"], 4, 1]);
  assert.deepEqual(
    [started.map(({ step, input }) => [step, input.box]), batchJobs],
    [
      [
        ["pack-0", 0],
        ["pack-1", 1],
      ],
      [],
    ],
  );
  assert.equal((await run(handler)).result, "not approved");
  await assert.rejects(run(handler, { ...outcomes, events: {} }), /would wait forever for the event "shipped"/);
});

test("a race has the same winner in every replay, and a reminder loop loses no signal", async () => {
  const { result } = await run(
    async (job) => {
      const timers = [job.sleepFor("late", "2d"), job.sleepFor("early", "1d")];
      const { name } = await job.race(timers);
      await job.gather(timers);
      const over = job.sleepFor("over", 0);
      await over;
      const lost = job.receive("reply");
      await job.race([lost, over]);
      const again = job.receive("reply");
      return [name, again === lost, (await again).payload, (await job.receive("reply")).payload];
    },
    { signals: { reply: ["a", "b"] } },
  );
  assert.deepEqual(result, ["early", true, "a", "b"]);
});

test("Promise.race keeps its winner after the loser has completed too", async () => {
  const { result } = await run(async (job) => {
    const timers = [job.sleepFor("late", "2d"), job.sleepFor("early", "1d")];
    const winner = await Promise.race(timers.map((timer) => timer.then(() => timer.name)));
    await job.gather(timers);
    return winner;
  });
  assert.equal(result, "early");
});

test("branches that receive a signal name one after the other keep their signals in a replay", async () => {
  const { result } = await run(
    (job) => {
      const branch = async (name, delay) => {
        await job.sleepFor(name, delay);
        const { payload } = await job.receive("go");
        return job.step(`use-${name}`, () => payload);
      };
      return Promise.all([branch("late", "2d"), branch("early", "1d")]);
    },
    { signals: { go: [1, 2] } },
  );
  assert.deepEqual(result, [2, 1]);
});

test("an asynchronous schema does not let a later branch take the signal of an earlier one", async () => {
  const slow = defineJob("slow", {
    output: z.number().refine(() =>
      setImmediate()
        .then(setImmediate)
        .then(() => true),
    ),
  });
  const { result } = await run(
    (job) => {
      const use = async (name) => {
        const { payload } = await job.receive("go");
        return job.step(name, () => payload);
      };
      return Promise.all([job.sleepFor("nap", "1d").then(() => use("a")), job.call("c", slow).then(() => use("b"))]);
    },
    { signals: { go: [1, 2] }, childResults: { c: 1 } },
  );
  assert.deepEqual(result, [2, 1]);
});

test("a failure reaches the handler through a finally block while another branch waits", async () => {
  const broken = new Error("broken");
  const send = (job) => job.step("send", () => Promise.reject(broken)).finally(() => setTimeout(10));
  const { error } = await run((job) => Promise.all([send(job), job.receive("approval")]));
  assert.equal(error, broken);
  const handled = async (job) => void (await Promise.allSettled([send(job), job.sleepFor("rest", 1)]));
  assert.equal((await run(handled)).outcome, "succeeded");
});

test("a branch whose turn comes after the handler has returned does not continue", async (t) => {
  const effect = t.mock.fn();
  const { outcome } = await run(async (job) => {
    const timers = [job.sleepFor("early", 1), job.sleepFor("late", 2)];
    await job.gather(timers);
    await Promise.race([timers[0], timers[1].then(() => job.step("effect", effect))]);
  });
  for (let turn = 0; turn < 5; turn++) await setImmediate();
  assert.deepEqual([outcome, effect.mock.callCount()], ["succeeded", 0]);
});

test("branches that wait for one signal name at the same time fail the job, even if the error is caught", async () => {
  const signals = { go: [1, 2] };
  const branches = (job) => ["a", "b"].map((name) => job.step(name, () => {}).then(() => job.receive("go")));
  const { outcome, error } = await run((job) => Promise.allSettled(branches(job)), { signals });
  assert.deepEqual([outcome, error?.name], ["permanent", "StepNotKept"]);
  assert.match(error.message, /The signal "go" is received by two concurrent branches/);
  const shared = async (job) => {
    const waits = [job.receive("go"), job.receive("go")];
    const [first, both] = await Promise.all([waits[0], job.gather(waits)]);
    return [first, ...both].map(({ payload }) => payload);
  };
  assert.deepEqual((await run(shared, { signals })).result, [1, 1, 2]);
});

test("Promise.all suspends only after the steps of all branches have been stored", async () => {
  const ran = [];
  const branch = async (job, name, turns) => {
    await job.step(`${name}-before`, async () => {
      ran.push(name);
      for (let turn = 0; turn < turns; turn++) await setImmediate();
    });
    await job.sleepFor(`${name}-sleep`, turns);
    return job.step(`${name}-after`, () => name);
  };
  const { result } = await run(
    (job) => Promise.all([branch(job, "a", 0), branch(job, "b", 20), job.call("c", child)]),
    { childResults: { c: 1 } },
  );
  assert.deepEqual(
    [result, ran],
    [
      ["a", "b", 1],
      ["a", "b"],
    ],
  );
});

test("a wait that is never awaited opens before the job succeeds, and its error fails the job", async (t) => {
  const fine = await run((job) => void job.start("mail", child, 1, { detach: true }));
  assert.deepEqual([fine.outcome, fine.suspensions, fine.started[0].detached], ["succeeded", 0, true]);
  const strict = defineJob("strict", { input: z.number().refine(async () => false) });
  const effect = t.mock.fn();
  for (const next of [() => {}, (job) => job.step("effect", effect), (job) => job.sleepFor("sleep", 1)]) {
    const { outcome, error } = await run(async (job) => {
      void job.start("invalid", strict, 1);
      await next(job);
    });
    assert.deepEqual([outcome, error.name, effect.mock.callCount()], ["permanent", "StepNotKept", 0]);
  }
});

test("extendBatch in a step's function does not block an attempt that another branch has ended", async () => {
  const strict = defineJob("strict", { input: z.number().refine(async () => false) });
  const { outcome, error, steps } = await run((job) => {
    let resolve;
    const ended = new Promise((done) => (resolve = done));
    const extending = job.step("extend", async () => {
      await ended;
      await job.extendBatch([]);
      return "extended";
    });
    void job.start("invalid", strict, 1);
    const blocked = job.step("blocked", assert.fail);
    // The second step finds the invalid child and interrupts the attempt as soon as this wait has opened.
    const { opened } = job.sleepFor("later", 1);
    void opened.then(() => setImmediate()).then(resolve);
    return Promise.all([extending, blocked]);
  });
  assert.deepEqual([outcome, error.name, steps], ["permanent", "StepNotKept", { extend: "extended" }]);
});

test("a branch that awaits other work does nothing after the suspension, and continues in the replay", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  const effect = t.mock.fn(() => "done");
  let runs = 0;
  let resume, late;
  const resumed = new Promise((resolve) => (resume = resolve));
  const { result, children } = await run((job) => {
    if (++runs === 2) resume();
    const other = resumed.then(() => {
      job.onSuccess(child, 1);
      return job.step("effect", effect);
    });
    late ??= other;
    return Promise.all([other, job.sleepFor("sleep", "1d")]);
  });
  await assert.rejects(late, Suspended);
  assert.deepEqual([result, effect.mock.callCount(), children.length], [["done", null], 1, 1]);
  assert.match(warn.mock.calls[0].arguments[0], /made a step call after it was suspended/);
});

test("middleware returns from a suspension without an error, and cannot change the outcome", async () => {
  const seen = [];
  const worker = new TestMuster()
    .worker()
    .use(async (job, next) => {
      const result = await next();
      await setImmediate();
      seen.push(job.suspended);
      return result ?? "swallowed";
    })
    .use(async (job, next) => {
      await job.sleepFor("before", 1);
      const result = await next();
      await job.step("after", () => seen.push("after"));
      return result;
    })
    .handle(parent, async (_, job) => {
      await job.sleepFor("inside", 1);
      void job.receive("never").then(assert.fail);
      return "finished";
    });
  assert.deepEqual([(await run(worker)).result, seen], ["finished", [true, true, "after", false]]);
});

test("a suspended handler's variables are collected", async () => {
  setFlagsFromString("--expose-gc");
  const references = [];
  const { result } = await run(async (job) => {
    const local = {};
    references.push(new WeakRef(local), new WeakRef(job));
    await job.sleepFor("sleep", 1);
    await job.step("collect", async () => {
      await setImmediate();
      runInNewContext("gc")();
    });
    return [references.slice(0, 2).map((reference) => reference.deref() === undefined), local];
  });
  assert.deepEqual(result[0], [true, true]);
});

test("failed children and recorded errors throw the same error in every replay", async (t) => {
  const pay = t.mock.fn(() => Promise.reject(new RangeError("declined")));
  const caught = [];
  const { outcome, error } = await run(
    async (job) => {
      await job.step("pay", pay, { recordErrors: true }).catch((failure) => caught.push(failure));
      await job.gather(["a", "b", "c"].map((name) => job.start(name, child)));
    },
    { childResults: { a: 1 }, childFailures: { b: new TypeError("broken"), c: "also broken" } },
  );
  assert.deepEqual([pay.mock.callCount(), caught.length], [1, 2]);
  for (const failure of caught) {
    assert.ok(failure instanceof StepFailed);
    assert.deepEqual([failure.step, failure.error], ["pay", { class: "RangeError", message: "declined" }]);
  }
  assert.ok(error instanceof ChildFailed);
  assert.deepEqual([outcome, error.step, error.state, error.error.class], ["permanent", "b", "dead", "TypeError"]);
  const snoozed = await run((job) => job.step("pay", () => Promise.reject(new Snooze(1)), { recordErrors: true }));
  assert.equal(snoozed.outcome, "snoozed");
});

test("a checkpoint must not skip a signal or a follow-up job", async () => {
  const actions = {
    resume: (job) => job.resume(),
    checkpoint: (job) => job.checkpoint(1),
    receive: (job) => job.receive("go"),
    onSuccess: (job) => job.onSuccess(child, 1),
    sleep: (job) => job.sleepFor("sleep", 1),
  };
  for (const [calls, message] of [
    ["resume receive checkpoint", /^The signal "go" is received between resume and checkpoint/],
    ["resume onSuccess checkpoint sleep", /^onSuccess was called between resume and checkpoint/],
    ["resume onSuccess checkpoint"],
    ["receive onSuccess resume checkpoint sleep"],
    ["resume checkpoint receive onSuccess sleep"],
  ]) {
    const handler = async (job) => {
      for (const call of calls.split(" ")) await actions[call](job);
    };
    const { outcome, error, children } = await run(handler, { signals: { go: [null] } });
    assert.deepEqual([outcome, children.length], message ? ["permanent", 0] : ["succeeded", 1], calls);
    if (message) assert.match(error.message, message);
  }
});

test("a call that a retry may skip causes one warning", async (t) => {
  const { mock } = t.mock.method(process, "emitWarning", () => {});
  for (const [calls, warning] of [
    ["step", 'Step "plan" called onSuccess'],
    ["resume onSuccess checkpoint onSuccess checkpoint", "A checkpoint follows"],
    ["resume onSuccess resume checkpoint", "A checkpoint follows"],
    ["onSuccess checkpoint"],
    ["listen resume read checkpoint", "A checkpoint follows"],
    ["listen read onSuccess resume checkpoint onSuccess"],
  ]) {
    const handler = async (job) => {
      let wait;
      const actions = {
        step: () => job.step("plan", () => [1, 2].forEach((box) => job.onSuccess(child, box))),
        resume: () => job.resume(),
        checkpoint: () => job.checkpoint(1),
        listen: () => (wait = job.receive("go")).opened,
        read: () => wait,
        onSuccess: () => job.onSuccess(child, 1),
      };
      for (const call of calls.split(" ")) await actions[call]();
    };
    mock.resetCalls();
    const { outcome, logs } = await run(handler, { signals: { go: [null] } });
    const matches = logs.map((line) => line.startsWith(`CallMayBeSkipped: ${warning}`));
    assert.deepEqual([outcome, matches, mock.callCount()], ["succeeded", warning ? [true] : [], logs.length], calls);
  }
});

test("a job fails instead of suspending if that would lose a follow-up job from a step's function", async () => {
  const notify = (job) =>
    job.step("notify", async () => {
      await setImmediate();
      job.onSuccess(child, 1);
    });
  for (const step of [notify, (job) => job.step("outer", () => notify(job))]) {
    const { outcome, error, suspensions } = await run((job) => step(job).then(() => job.sleepFor("sleep", 1)));
    assert.deepEqual([outcome, error?.name, suspensions], ["permanent", "ChildRefused", 0]);
    assert.match(error.message, /^Step "notify" called onSuccess.*outside the step, or use start/);
  }
  const alongside = async (job) => {
    const slow = job.step("slow", () => setImmediate());
    job.onSuccess(child, 1);
    await slow;
    await job.sleepFor("sleep", 1);
  };
  for (const handler of [notify, (job) => job.sleepFor("sleep", 1).then(() => notify(job)), alongside]) {
    const { outcome, children } = await run(handler);
    assert.deepEqual([outcome, children.length], ["succeeded", 1]);
  }
});

test("a failure or snooze is reported after the running steps have been stored, and no other step starts", async (t) => {
  const next = t.mock.fn();
  for (const [error, expected] of [
    [new Error("transient"), "failed"],
    [new Snooze(1), "snoozed"],
  ]) {
    const result = await run((job) => {
      const charge = job.step("charge", async () => {
        for (let turn = 0; turn < 20; turn++) await setImmediate();
        return job.step("nested", () => "paid");
      });
      return Promise.all([charge.then(() => job.step("next", next)), job.step("fail", () => Promise.reject(error))]);
    });
    assert.deepEqual(
      [result.outcome, result.error, result.steps],
      [expected, error, { nested: "paid", charge: "paid" }],
    );
  }
  assert.equal(next.mock.callCount(), 0);
});

test("a failed handler stops waiting for its running steps before its timeout, or when it is stopped", async () => {
  const error = new Error("transient");
  const handler = (job) =>
    Promise.all([job.step("stuck", () => new Promise(() => {})), job.step("fail", () => Promise.reject(error))]);
  assert.equal((await run(handler, { enqueue: { timeout: "100ms" } })).error, error);
  const controller = new AbortController();
  const cancelled = run(handler, { signal: controller.signal });
  await setImmediate();
  controller.abort();
  assert.equal((await cancelled).outcome, "cancelled");
});

test("a wrapped StepFailed fails the job permanently, unless the wrapper controls the job", async () => {
  const circular = new Error("circular");
  circular.cause = circular;
  for (const [wrap, expected] of [
    [(cause) => new Error("wrapped", { cause }), "permanent"],
    [(cause) => new AggregateError([circular, new Error("wrapped", { cause })]), "permanent"],
    [(cause) => Object.assign(new Snooze(1), { cause }), "snoozed"],
    [() => circular, "failed"],
  ]) {
    const handler = (job) => job.call("a", child).catch((error) => Promise.reject(wrap(error)));
    assert.equal((await run(handler, { childFailures: { a: "broken" } })).outcome, expected);
  }
});

test("misuse fails the job with a clear error", async () => {
  const endless = async (job) => {
    for (let round = 0; ; round++)
      await job.gather(Array.from({ length: 300 }, (_, n) => job.sleepFor(`${round}.${n}`, 1)));
  };
  const grouped = new TestMuster()
    .worker()
    .handleGroup(parent, ([job]) => job.context.sleepFor("a", 1), { size: 1, wait: 0 });
  for (const [handler, expected, options] of [
    [
      (job) => job.gather([job.sleepFor("a", 1), job.call("a", child)]),
      /^permanent StepNotKept: .*has not used, got 'a'/,
    ],
    [(job) => job.sleepFor("a", 1), /^failed StepMismatch: .*type function, not timer/, { steps: { a: 1 } }],
    [(job) => job.sleepFor("a", "3651d"), /^permanent StepNotKept: delay: .*3650d/],
    [(job) => job.race([Promise.resolve()]), /^permanent StepNotKept: waits\[0\]/],
    [(job) => job.race([]), /^permanent StepNotKept: waits: expected 1 to/],
    [(job) => job.step("a", () => job.call("b", child)), /^permanent StepNotKept: The function of a step cannot wait/],
    [(job) => job.step("a", () => "x".repeat(256 << 10)), /^permanent StepNotKept: .*the limit is 262144/],
    [(job) => job.call("a", child), /^failed StepUnreadable: .*expected number/, { childResults: { a: "text" } }],
    [endless, /^permanent StepNotKept: .*at most 1000 steps/],
    [grouped, /^permanent StepNotKept: A group handler cannot wait/],
  ]) {
    const { outcome, error } = await run(handler, options);
    assert.match(`${outcome} ${error?.name}: ${error?.message}`, expected);
  }
});

test("TestMuster runs the children of a durable function and delivers its signals", async () => {
  const muster = new TestMuster();
  const worker = muster
    .worker()
    .handle(child, (number) => 2 * number)
    .handle(parent, async (_, job) => {
      void job.start("orphan", child, 0);
      return job.call("double", child, (await job.receive("number")).payload);
    });
  const job = await muster.enqueue(parent, {});
  await job.signal("number", 21);
  assert.deepEqual(
    (await muster.drain(worker)).map(({ kind }) => kind),
    ["child", "parent"],
  );
  assert.equal(await job.result(), 42);
  await assert.rejects(job.signal("number", 1), { reason: "JOB_FINISHED" });
});

test("a race receives signals in the order in which they were sent", async () => {
  const muster = new TestMuster();
  const worker = muster.worker().handle(parent, async (_, job) => {
    for (const seen = []; ;) {
      const idle = job.sleepFor(`idle-${seen.length}`, "3s");
      const { value } = await job.race([job.receive("withdraw"), job.receive("deposit"), idle]);
      if (!value) return seen;
      seen.push(value.payload);
    }
  });
  const job = await muster.enqueue(parent, {});
  const payloads = ["d1", "d2", "w3", "d4", "w5", "w6"];
  for (const payload of payloads) await job.signal(payload.startsWith("d") ? "deposit" : "withdraw", payload);
  await muster.drain(worker);
  assert.deepEqual(await job.result(), payloads);
});
