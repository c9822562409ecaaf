// @ts-check
// The command line that the Node.js applications of the comparisons share: `work [tuned]`, `fill JOBS` or `probe`.

import { appendFileSync } from "node:fs";
import { createInterface } from "node:readline";

const BATCH = 1_000;

/**
 * Records the start latency of a quiet job.
 * @param {number} due The time at which its enqueue was due, in seconds since the epoch.
 * @returns {void}
 */
export function recordStart(due) {
  const now = (performance.timeOrigin + performance.now()) / 1000;
  appendFileSync(String(process.env.LATENCIES), `${now - due}\n`);
}

/**
 * @param {object} application
 * @param {(isTuned: boolean) => Promise<unknown>} application.work
 * @param {(jobs: number) => Promise<unknown>} application.enqueueNoops
 * @param {(due: number) => Promise<unknown>} application.enqueueQuiet
 * @returns {Promise<never>}
 */
export async function runCommand({ work, enqueueNoops, enqueueQuiet }) {
  const [command, argument] = process.argv.slice(2);
  if (command === "work") {
    await work(argument === "tuned");
  } else if (command === "fill") {
    for (let left = Number(argument); left > 0; left -= BATCH) await enqueueNoops(Math.min(left, BATCH));
  } else {
    console.log("ready");
    for await (const line of createInterface({ input: process.stdin })) await enqueueQuiet(Number(line));
  }
  return process.exit();
}
