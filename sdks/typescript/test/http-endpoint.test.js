// Runs the Express endpoint of the guide to HTTP workers, with the guide's configuration.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { defineJob, Muster } from "muster-jobs";
import { Cluster, freePort, path, start, WAIT } from "./support.js";

test("the manual's Express endpoint verifies and runs a job", async (t) => {
  const page = readFileSync(path("../../../docs/guides/http-workers.md"), "utf8");
  const port = await freePort();
  const block = (language) => page.split(`\`\`\`${language}\n`)[1].split("```")[0].replace("3000", port);
  const endpoint = start(process.execPath, ["--eval", block("js")], {}, { cwd: path("runners") });
  t.after(endpoint.destroy);
  await endpoint.printed("Listening");
  const cluster = await Cluster.start({ extra: block("toml") });
  t.after(() => cluster.stop());
  const job = await new Muster({ address: cluster.address }).enqueue(defineJob("send-receipt"), { order: 17 });
  assert.deepEqual(await job.result(WAIT), { sent: 17 });
});
