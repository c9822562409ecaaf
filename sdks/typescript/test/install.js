// Usage: node test/install.js DIRECTORY SOURCE...
// Installs the package from each source into a new project, then compiles and runs the example there.

import assert from "node:assert/strict";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Cluster, exec, path, start } from "./support.js";

const [directory, ...sources] = process.argv.slice(2);
const { devDependencies } = JSON.parse(readFileSync(path("../package.json"), "utf8"));
const extras = ["zod", "@types/node"].map((name) => `${name}@${devDependencies[name]}`);

for (const [index, source] of sources.entries()) {
  const cwd = join(directory, `project-${index}`);
  cpSync(path("../examples/shop"), cwd, { recursive: true });
  writeFileSync(join(cwd, "package.json"), '{"private": true, "type": "module"}');
  await exec("npm", ["install", "--no-audit", "--no-fund", "--prefer-offline", source, ...extras], { cwd });
  await exec(path("../node_modules/.bin/tsc"), ["--strict", "--module", "nodenext", "worker.ts", "checkout.ts"], {
    cwd,
  });

  const cluster = await Cluster.start();
  const env = { MUSTER_ADDRESS: cluster.address };
  const worker = start(join(cwd, "node_modules/.bin/muster-jobs"), ["work", join(cwd, "worker.js")], env);
  try {
    const { stdout } = await exec(process.execPath, ["checkout.js"], { cwd, env });
    assert.equal(stdout, "Order 17 is paid: payment-17\n");
    worker.kill("SIGTERM");
    assert.equal(await worker.exited, 0);
    console.log(`Installed ${source} and ran a job`);
  } finally {
    await Promise.all([worker.destroy(), cluster.stop()]);
  }
}
