// A no-op BullMQ job, with the concurrency that BullMQ's guide recommends. The argument is `work` or a number of jobs to add.

import { Queue, Worker } from "bullmq";

const connection = { host: "127.0.0.1", port: Number(process.env.REDIS_PORT) };

if (process.argv[2] === "work") {
  await new Worker("q", async () => {}, { connection, concurrency: 100, autorun: false }).run();
} else {
  const queue = new Queue("q", { connection, defaultJobOptions: { removeOnComplete: true } });
  await queue.addBulk(Array.from({ length: Number(process.argv[2]) }, () => ({ name: "noop", data: {} })));
  await queue.close();
}
