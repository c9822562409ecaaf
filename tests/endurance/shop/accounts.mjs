// A durable function that waits for a user's confirmation, and the job that charges an order.

import { appendFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";

import { defineJob, Muster } from "muster-jobs";

const CHARGE_MS = 200;

function record(event, item) {
  const entry = { event, item, process: process.env.SHOP_PROCESS, time: Date.now() / 1000 };
  appendFileSync(process.env.SHOP_LEDGER, `${JSON.stringify(entry)}\n`);
}

export default new Muster({ onlyGivenAddresses: true })
  .worker({ tenants: ["*"] })
  .handle(defineJob("payment.charge"), async ({ order }) => {
    record("charging", order);
    await setTimeout(CHARGE_MS);
    record("charged", order);
  })
  .handle(defineJob("user.welcome"), async ({ user }, job) => {
    await job.step("register", () => record("registered", user));
    await job.receive("confirmed");
    await job.step("greet", () => record("greeted", user));
  });
