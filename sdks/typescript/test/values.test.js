// Arguments and results arrive equal, or converted or rejected as the manual documents.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { defineJob, InvalidArgumentError, Muster } from "muster-jobs";
import { testJob } from "muster-jobs/testing";
import { z } from "zod";
import { parseJson } from "../dist/core/integers.js";
import { Cluster, QUIET, run, WAIT } from "./support.js";

const SEED = Number(process.env.SEED ?? 1);
const REJECTED = Symbol("rejected");

/** Returns a function that generates pairs of a value and the value that must arrive, or `REJECTED`. */
function generator(seed) {
  let state = seed;
  const below = (limit) => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((state / 2 ** 32) * limit);
  };
  const pick = (items) => items[below(items.length)];
  const repeat = (count, make) => Array.from({ length: count }, make);
  const digits = (count) => repeat(count, () => below(10)).join("");
  const fragments = ['"', "\\", '\\"', "\n", "\0", "é", "😀", "\ud800", ":", ",", "[", " ", "1234567890123456789"];
  const text = () => repeat(below(5), () => pick(fragments)).join("");
  const same = (value) => [value, value];
  const leaves = [
    () => same(pick([null, true, false, 0, 2 ** 53, Number.MAX_VALUE, Number.MIN_VALUE, 0.1 + 0.2])),
    () => same(text()),
    () => same(pick([1, -1]) * Number(`1${digits(below(25))}`)),
    () => same(Number(`1.${digits(17)}e${below(80) - 40}`)),
    () => same(pick([1n, -1n]) * BigInt(`1${digits(17 + below(20))}1`)),
    () => ((date) => [date, date.toISOString()])(new Date(below(2 ** 32) * 1000)),
    () => [-0, 0],
  ];
  const lossy = [NaN, Infinity, 1n, new Map(), new Set(), /x/, new Error("x"), new Date(NaN), () => {}, Symbol("x")];
  const generate = (depth) => {
    if (below(60) === 0) return [pick(lossy), REJECTED];
    if (depth === 0 || below(4) === 0) return pick(leaves)();
    const items = repeat(below(5), () => generate(depth - 1));
    const keys = below(2) === 0 && items.map((_, index) => (index === 3 ? "__proto__" : `${text()}k${index}`));
    const [value, expected] = [0, 1].map((side) =>
      keys
        ? Object.fromEntries(items.map((item, index) => [keys[index], item[side]]))
        : items.map((item) => item[side]),
    );
    return [value, items.some((item) => item[1] === REJECTED) ? REJECTED : expected];
  };
  return () => generate(3);
}

describe("values", { concurrency: 4 }, () => {
  let cluster, muster;
  before(async () => {
    cluster = await Cluster.start();
    muster = new Muster({ address: cluster.address, timeout: "90s" });
  });
  after(() => cluster.stop());
  const worker = () => muster.worker({ logger: QUIET, sessionTtl: "60s", concurrency: 100 });

  test("with roundIntegers, inputs and results contain only numbers", async (t) => {
    const rounding = new Muster({ address: cluster.address, timeout: "90s", roundIntegers: true });
    const job = defineJob("rounded");
    const handler = (input) => [JSON.stringify(input), 1234567890123456789n];
    void run(t, rounding.worker({ logger: QUIET, sessionTtl: "60s" }).handle(job, handler));
    const { id } = await muster.enqueue(job, { ids: [1234567890123456789n] });
    const expected = ['{"ids":[1234567890123456800]}', 1234567890123456800];
    assert.deepEqual(await rounding.job(id).result(WAIT), expected);
    assert.equal((await muster.job(id).result(WAIT))[1], 1234567890123456789n);
  });

  test(`generated values survive as inputs, steps and results (SEED=${SEED})`, async (t) => {
    const job = defineJob("echo");
    const received = new Map();
    void run(
      t,
      worker().handle(job, (input, { id, step }) => {
        received.set(id, input);
        return step("echo", () => input);
      }),
    );
    const cases = Array.from({ length: 300 }, generator(SEED));
    assert.deepEqual(new Set(cases.map(([, expected]) => expected === REJECTED)), new Set([true, false]));
    await Promise.all(
      cases.map(async ([value, expected]) => {
        if (expected === REJECTED) return assert.rejects(muster.enqueue(job, value), InvalidArgumentError);
        const { id, input, result } = await (await muster.enqueue(job, value)).wait(WAIT);
        assert.deepEqual([received.get(id), input, result], [expected, expected, expected]);
      }),
    );
  });

  test("a large integer from another language arrives as a bigint, which a number schema rejects", async (t) => {
    const [plain, typed] = [defineJob("plain"), defineJob("typed", { input: z.object({ id: z.number() }) })];
    const describeId = ({ id }) => `${typeof id} ${id}`;
    void run(t, worker().handle(plain, describeId).handle(typed, describeId));
    const payload = { data: btoa('{"id": 1234567890123456789}'), contentType: "application/json" };
    const send = async ({ kind }) =>
      muster.job((await cluster.call("JobService/Enqueue", { job: { kind, payload } })).job.id).wait(WAIT);
    assert.equal((await send(plain)).result, "bigint 1234567890123456789");
    assert.equal((await send(typed)).error.class, "InvalidPayload");
  });

  test("a string may contain millions of digits", async () => {
    const text = ` ${"1".repeat(7_000_000)}`;
    const length = await testJob(defineJob("digits"), (input) => input.length, text);
    assert.equal(length.result, text.length);
  });

  test("digits in a string do not limit the depth of a value", () => {
    const depth = 50_000;
    let value = parseJson(`${"[".repeat(depth)}"\\" 9007199254740993"${"]".repeat(depth)}`);
    for (let level = 0; level < depth; level++) [value] = value;
    assert.equal(value, '" 9007199254740993');
  });

  test("an empty result, such as Python's None, is null if the schema accepts only null", async (t) => {
    const job = defineJob("empty");
    void run(
      t,
      worker().handle(job, () => {}),
    );
    const { id } = await muster.enqueue(job, {});
    const read = (output) => muster.job(id, defineJob("empty", { output })).result(WAIT);
    const asynchronous = z.null().refine(async () => true);
    for (const output of [z.null(), z.string().nullable(), asynchronous]) assert.equal(await read(output), null);
    for (const output of [undefined, z.void(), z.string().nullish()]) assert.equal(await read(output), undefined);
    assert.equal(await read(z.string().nullable().default("fallback")), "fallback");
    await assert.rejects(read(z.string()), { name: "InvalidArgumentError", message: /received undefined/ });
  });

  test("large integers in parents' results, events and checkpoints keep their digits", async () => {
    const id = 1234567890123456789n;
    const given = { parents: { first: { result: id } }, event: { name: "paid", payload: id }, checkpoint: id };
    const handler = (_, { parents, event, resume }) => [parents.first.result, event.payload, resume()];
    assert.deepEqual((await testJob(defineJob("context"), handler, {}, given)).result, [id, id, id]);
  });
});
