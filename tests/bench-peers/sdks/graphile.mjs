// @ts-check
// Runs Graphile Worker for the load generator. The argument is the database URL.
//
// After installing the schema, the process prints `ready`. It responds to the input line `start CONCURRENCY` with `started` and to
// `stop` with `stopped`. For each job that starts, it prints the first bytes of the payload, which contain its timestamp.

import { createInterface } from "node:readline";
import { Logger, run, runMigrations } from "graphile-worker";
import pg from "pg";

/** The pool and batching settings are those of the fastest configuration on Graphile Worker's "Performance" page. */
const POOL_SIZE = 25;

/**
 * @param {number} concurrentJobs
 * @returns {GraphileConfig.Preset}
 */
function preset(concurrentJobs) {
  // The local queue must be larger than the concurrency.
  const localQueue = { size: Math.max(500, concurrentJobs + 1) };
  return { worker: { concurrentJobs, maxPoolSize: POOL_SIZE, localQueue, completeJobBatchDelay: 0, failJobBatchDelay: 0 } };
}

/** The number of Base64 characters that cover the 8-byte timestamp. */
const TIMESTAMP_LENGTH = 12;

/** @type {string[]} */
const started = [];

/** @returns {void} */
function flush() {
  console.log(started.splice(0).join("\n"));
}

/** @type {import("graphile-worker").Task} */
const bench = (payload) => {
  const { data } = /** @type {{ data: string }} */ (payload);
  if (started.push(data.slice(0, TIMESTAMP_LENGTH)) === 1) process.nextTick(flush);
};

/**
 * @param {Error} error
 * @returns {never}
 */
function fail(error) {
  throw error;
}

const logger = new Logger(() => (level, message) => {
  if (level === "error") console.error(message);
});

// The connections are opened in advance and stay open, so that no measurement includes connecting.
const pgPool = new pg.Pool({ connectionString: process.argv[2], max: POOL_SIZE, idleTimeoutMillis: 0 });
pgPool.on("error", fail).on("connect", (client) => client.on("error", fail));
await Promise.all(Array.from({ length: POOL_SIZE }, () => pgPool.query("select 1")));

/** @type {import("graphile-worker").RunnerOptions} */
const options = { pgPool, logger, taskList: { bench }, parsedCronItems: [], noHandleSignals: true };
await runMigrations(options);
console.log("ready");

/** @type {import("graphile-worker").Runner | undefined} */
let runner;
for await (const line of createInterface({ input: process.stdin })) {
  const [command, concurrency] = line.split(" ");
  await runner?.stop();
  runner = command === "start" ? await run({ ...options, preset: preset(Number(concurrency)) }) : undefined;
  console.log(runner ? "started" : "stopped");
}
process.exit();
