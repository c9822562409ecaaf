// BullMQ's jobs of the comparisons. A tuned worker has the concurrency that BullMQ's guide recommends.

import { Queue, Worker } from "bullmq";
import { recordStart, runCommand } from "./commands.mjs";

const connection = { host: "127.0.0.1", port: Number(process.env.REDIS_PORT) };
const queue = new Queue("q", { connection, defaultJobOptions: { removeOnComplete: true } });

const handle = async (job) => {
  if (job.name === "quiet") recordStart(job.data.due);
};

await runCommand({
  work: (isTuned) => new Worker("q", handle, { connection, autorun: false, ...(isTuned && { concurrency: 100 }) }).run(),
  enqueueNoops: (length) => queue.addBulk(Array.from({ length }, () => ({ name: "noop", data: {} }))),
  enqueueQuiet: (due) => queue.add("quiet", { due }),
});
