// The worker's state machines and its book-keeping of leases and slots, without a cluster.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { Isolation, NodeFrameSchema, ReportAck_Result, StopAttempt_Reason } from "muster-jobs/proto/workers";
import { BLOCKED } from "../dist/worker/exit.js";
import { fromStart } from "../dist/worker/start.js";
import { Pool } from "../dist/worker/thread/pool.js";
import { HandlerProcess } from "../dist/worker/thread/process.js";
import { attemptTransition, sessionTransition } from "../dist/worker/thread/states.js";
import { path } from "./support.js";

const TABLE = JSON.parse(readFileSync(path("../../conformance/worker-transitions.json"), "utf8"));
const CONFIG = { concurrency: 4, prefetch: 2 };

for (const [name, transition] of Object.entries({ attempt: attemptTransition, session: sessionTransition })) {
  test(`the ${name} transitions match the shared table`, () => {
    for (const { state, event, next, effects } of [...TABLE[name], ...(TABLE[`${name}_resumption`] ?? [])])
      assert.deepEqual(transition(state, event), { next, effects }, `${event} in the state ${state}`);
  });
}

/** Plays the node and the handlers' process of a real pool. */
class Scenario {
  sessions = [
    { credits: 0, leases: 0 },
    { credits: 0, leases: 0 },
  ];
  jobs = new Map();
  started = new Set();
  running = new Set();
  confirming = [];
  listed = [];
  outcomes = new Map();
  shared = new HandlerProcess(({ jobs = [] }) => jobs.forEach((start) => this.start(fromStart(start).fence)));
  pool = new Pool(CONFIG, { shared: this.shared, assign: () => this.shared, post() {} }, (lease) =>
    this.confirming.push(lease),
  );

  constructor(seed) {
    this.random = seed;
    this.shared.ready = true;
  }

  below(limit) {
    this.random = (this.random * 48_271) % 2_147_483_647;
    return this.random % limit;
  }

  pick(items) {
    return items[this.below(items.length)];
  }

  receive(frame) {
    this.pool.receive(this.pick(this.sessions), create(NodeFrameSchema, frame));
  }

  lease() {
    const suspect = this.below(4) === 0;
    const isolation = suspect && this.below(8) === 0 ? Isolation.WORKER : Isolation.UNSPECIFIED;
    const job = {
      id: `job-${this.below(8)}`,
      fence: BigInt(this.jobs.size + 1),
      slots: 1 + this.below(2),
      suspect,
      isolation,
    };
    this.jobs.set(job.fence, job);
    this.receive({ jobs: [job] });
  }

  start(fence) {
    assert.ok(!this.started.has(fence) && !this.outcomes.has(fence), "an attempt starts once, before its report");
    this.started.add(fence);
    this.running.add(fence);
    const jobs = [...this.running].map((other) => this.jobs.get(other));
    assert.equal(new Set(jobs.map(({ id }) => id)).size, jobs.length, "attempts of a job do not overlap");
    assert.ok(jobs.reduce((sum, { slots }) => sum + slots, 0) <= CONFIG.concurrency, "the handlers fit into the slots");
  }

  /** Receives the reports, and acknowledges those that `accepts` selects. */
  deliver(accepts) {
    for (const { fence, outcome } of this.pool.take().reports) {
      assert.equal(outcome.case, this.outcomes.get(fence) ?? outcome.case, "a report does not change");
      this.outcomes.set(fence, outcome.case);
      if (accepts()) this.receive({ acks: [{ fence, result: ReportAck_Result.ACCEPTED }] });
    }
  }

  resume() {
    const { pool } = this;
    const listed = this.listed.splice(0);
    this.sessions.reverse();
    pool.move(...this.sessions);
    pool.handBackLost(listed);
    this.deliver(() => this.below(2) > 0);
    for (const lease of listed)
      assert.ok(pool.held().includes(lease) || this.outcomes.has(lease.job.fence), "no resumed lease is stranded");
  }

  exitProcess() {
    this.running.clear();
    this.pool.vacate(this.shared);
  }

  step() {
    const { pool, shared } = this;
    const recent = this.pick([0n, ...this.jobs.keys()].slice(-6));
    const running = this.pick([...this.running]);
    const common = [
      () => this.lease(),
      () => this.running.delete(running) && pool.end([[running, { type: "succeeded" }]]),
      () => this.confirming.length > 0 && pool.confirmed(this.confirming.shift(), undefined),
      () => this.deliver(() => this.below(4) > 0),
      () => shared.responded(),
    ];
    const rare = [
      () => this.receive({ stops: [{ fence: recent, reason: StopAttempt_Reason.CANCEL }] }),
      () => this.receive({ stops: [{ fence: recent, reason: StopAttempt_Reason.LEASE_LOST }] }),
      () =>
        this.outcomes.has(recent) && this.receive({ acks: [{ fence: recent, result: ReportAck_Result.LEASE_LOST }] }),
      () => pool.expire(this.pick(this.sessions)),
      () => pool.resend(),
      () => (this.listed = pool.held()),
      () => this.resume(),
      () => pool.crash(shared, BLOCKED),
      () => pool.preemptAll(),
      () => (shared.blocked = true),
      () => this.exitProcess(),
    ];
    this.pick(this.below(4) > 0 ? common : rare)();
    pool.scheduler.start();
  }

  finish() {
    const { pool } = this;
    pool.stopAccepting();
    this.exitProcess();
    this.shared.responded();
    pool.resend();
    this.deliver(() => true);
    pool.scheduler.start();
    const ended = Object.values(pool.stats).reduce((sum, count) => sum + count);
    assert.equal(ended, this.jobs.size, "each lease ends once");
    assert.ok(pool.isEmpty && pool.isIdle && this.sessions.every(({ leases }) => leases === 0), "no lease is left");
    assert.equal(pool.scheduler.freeSlots, CONFIG.concurrency + CONFIG.prefetch, "no slot leaks");
  }
}

test("in seeded event sequences, each lease ends exactly once and no slot leaks", () => {
  for (let seed = 1; seed <= 300; seed++) {
    const scenario = new Scenario(seed);
    try {
      for (let step = 0; step < 300; step++) scenario.step();
      scenario.finish();
      assert.ok(scenario.started.size > 0, "jobs run");
    } catch (cause) {
      throw new Error(`Seed ${seed} failed`, { cause });
    }
  }
});
