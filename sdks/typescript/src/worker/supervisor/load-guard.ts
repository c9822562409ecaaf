// Entry point of a thread that kills a handler process if its supervisor dies while the application is loading, which
// may block the main thread. After that, the relay thread detects the loss of the supervisor.

import { workerData } from "node:worker_threads";
import { killGroup } from "./channel.js";

const CHECK_INTERVAL = 500;
const supervisor = workerData as number;

setInterval(() => process.ppid !== supervisor && killGroup(process.pid), CHECK_INTERVAL);
