// Integration tests as an application would write them. Vitest and Jest both run them.

const TIMEOUT = 120_000;
const DAY = 86_400_000;

module.exports = ({ test, expect }, { defineJob, Muster, Permanent }, { withTestServer }) => {
  const startTime = new Date("2030-01-01T00:00:00Z");
  const logger = { info() {}, warn() {} };
  const concurrent = (name, run, options) =>
    test.concurrent(name, withTestServer(run, { startTime, ...options }), TIMEOUT);

  // The application: one shared client and one worker, which all tests use at the same time.
  const muster = new Muster();
  const charge = defineJob("charge", { compress: true });
  const receipt = defineJob("receipt");
  const flaky = defineJob("flaky", { backoff: { type: "exponential" } });
  const hangs = defineJob("hangs", { timeout: "1h", maxAttempts: 1 });
  const worker = muster
    .worker({ logger })
    .handle(charge, async ({ cents }, { step, onSuccess, state }) => {
      if (cents <= 0) throw new Permanent("There is nothing to charge");
      state.push("start");
      await step("pay", () => state.push("pay"));
      onSuccess(receipt);
      return { cents };
    })
    .handle(receipt, (_, { state }) => void state.push("receipt"))
    .handle(flaky, () => Promise.reject(new Error("The service is down")))
    .handle(hangs, (_, { signal }) => new Promise((resolve) => signal.addEventListener("abort", resolve)));

  /** Starts the worker, and returns the calls that its handlers record. */
  function work(server) {
    const calls = [];
    server.work(worker, { state: calls });
    return calls;
  }

  concurrent("a job is dead after 20 exponential retries", async (server) => {
    work(server);
    const job = await server.muster.enqueue(flaky);
    expect((await server.drain()).now).toEqual(startTime);
    expect((await job.get()).attempts).toBe(1);
    await server.advance("7d");
    expect(await job.get()).toMatchObject({ state: "dead", attempts: 20, error: { message: "The service is down" } });
  });

  concurrent("a daily schedule runs 31 times in January", async (server) => {
    const calls = work(server);
    await server.muster.schedules.set("nightly", receipt.with(), { cron: "0 2 * * *" });
    const { now } = await server.advance(new Date("2030-02-01T00:00:00Z"));
    expect(now - startTime).toBe(31 * DAY);
    expect(calls).toHaveLength(31);
  });

  concurrent("an attempt that hangs times out", async (server) => {
    const job = await server.muster.enqueue(hangs);
    work(server);
    await server.advance("2h", { patience: "200ms" });
    expect((await job.get()).history.map(({ end }) => end)).toEqual(["timedOut"]);
  });

  for (const [fault, expected] of [
    [{ type: "duplicateDelivery" }, ["start", "pay", "start", "pay", "receipt"]],
    [{ type: "lostCompletion" }, ["start", "pay", "start", "receipt"]],
    [{ type: "workerCrash", step: "pay" }, ["start", "pay", "start", "receipt"]],
    [{ type: "workerCrash", step: "pay", stored: false }, ["start", "pay", "start", "pay", "receipt"]],
  ]) {
    concurrent(`the fault ${JSON.stringify(fault)} repeats the handler`, async (server) => {
      const calls = work(server);
      await server.inject({ ...fault, job: charge });
      const job = await server.muster.enqueue(charge, { cents: 950 });
      const { faults } = await server.advance("1m");
      expect(calls).toEqual(expected);
      expect(faults).toEqual([{ type: fault.type, remaining: 0, jobs: [job.id] }]);
      expect(await job.result()).toStrictEqual({ cents: 950 });
      expect((await server.clearFaults()).faults).toEqual([]);
    });
  }

  concurrent("a delayed job survives a leader change", async (server) => {
    const calls = work(server);
    await server.muster.enqueue(receipt, undefined, { delay: "1h" });
    const { leader } = await server.drain();
    expect((await server.changeLeader()).leader).not.toBe(leader);
    expect(calls).toEqual([]);
    await server.advance("1h");
    expect(calls).toEqual(["receipt"]);
  });

  concurrent("the application's client can be redirected", async (server) => {
    work(server);
    server.redirect(muster);
    const job = await muster.enqueue(charge, { cents: 0, note: "compressible ".repeat(100) });
    await server.drain();
    expect(await server.muster.job(job.id).get()).toMatchObject({ state: "dead", attempts: 1 });
  });
};
