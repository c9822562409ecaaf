// A worker module with durable functions, for `muster-jobs work`.

import { setTimeout } from "node:timers/promises";
import { defineJob, Muster } from "muster-jobs";

const double = defineJob("supervised.double");

const muster = new Muster({ timeout: "90s" });

/** The branch that causes the signal is busy outside a step when the job is suspended. */
async function askLate(_, job) {
  const ask = () => job.step("ask", () => muster.job(job.id).signal("answer", 42, { id: "answer" }));
  const [answer] = await Promise.all([job.receive("answer"), setTimeout(100).then(ask)]);
  return answer.payload;
}

export default muster
  .worker({ concurrency: 1, sessionTtl: "60s", drainTimeout: "90s" })
  .handle(defineJob("supervised.late"), askLate)
  .handle(defineJob("isolated.late"), askLate, { isolate: true })
  .handle(double, (number) => 2 * number)
  .handle(
    defineJob("supervised.parent"),
    async (_, job) => {
      const { payload } = await job.receive("number");
      return [await job.call("double", double, payload), await job.receive("stop")];
    },
    { isolate: true },
  );
