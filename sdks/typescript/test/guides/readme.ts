// The example of the README.

import { defineJob, Muster } from "muster-jobs";
import { z } from "zod";

const greet = defineJob("greet", {
  input: z.object({ name: z.string() }),
  output: z.string(),
});

const job = await new Muster().enqueue(greet, { name: "Ada" });
console.log(await job.result({ timeout: "30s" }));
