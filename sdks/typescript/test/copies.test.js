// A program can load the package twice, through a bundle, a duplicated dependency, or both `import` and `require`.

import assert from "node:assert/strict";
import { test } from "node:test";
import * as imported from "muster-jobs";
import { testJob } from "muster-jobs/testing";
import second from "../dist/cjs/index.js";

const first = { ...imported };

test("instanceof gives the same result for the errors of both copies", () => {
  const names = Object.keys(first).filter((name) => first[name].prototype instanceof Error);
  assert.ok(names.includes("ChildFailed"));
  for (const thrown of names) {
    assert.notEqual(first[thrown], second[thrown]);
    for (const caught of names) {
      const expected = thrown === caught || Object.prototype.isPrototypeOf.call(first[caught], first[thrown]);
      assert.equal(Object.create(second[thrown].prototype) instanceof first[caught], expected, `${thrown}, ${caught}`);
    }
  }
});

test("an application's subclass matches only its own instances", () => {
  class Declined extends second.Permanent {}
  assert.ok(new Declined() instanceof Declined && new Declined() instanceof first.Permanent);
  assert.equal(new second.Permanent() instanceof Declined, false);
  for (const other of [null, undefined, "Permanent", new Error()])
    assert.equal(other instanceof first.Permanent, false);
});

test("a worker obeys the errors of another copy", async () => {
  const outcome = async (error) => {
    const run = await testJob(second.defineJob("charge"), () => Promise.reject(error), {});
    return run.outcome;
  };
  assert.equal(await outcome(new second.Permanent("declined")), "permanent");
  assert.equal(await outcome(new second.Snooze("1m")), "snoozed");
});
