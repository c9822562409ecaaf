// A worker module with durable functions, for `muster-jobs work`.

import { defineJob, Muster } from "muster-jobs";

const double = defineJob("supervised.double");

export default new Muster({ timeout: "90s" })
  .worker({ concurrency: 1, sessionTtl: "60s", drainTimeout: "90s" })
  .handle(double, (number) => 2 * number)
  .handle(
    defineJob("supervised.parent"),
    async (_, job) => {
      const { payload } = await job.receive("number");
      return [await job.call("double", double, payload), await job.receive("stop")];
    },
    { isolate: true },
  );
