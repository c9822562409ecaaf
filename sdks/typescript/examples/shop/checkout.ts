import { Muster } from "muster-jobs";
import { charge } from "./jobs.js";

const muster = new Muster();
// The key makes it safe to run this program twice: the second run finds the first job.
const job = await muster.enqueue(charge, { order: 17, cents: 950 }, { key: "order-17" });
const payment: string = await job.result({ timeout: "30s" });
console.log(`Order 17 is paid: ${payment}`);
