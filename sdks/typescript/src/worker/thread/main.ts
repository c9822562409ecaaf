// Entry point of the stream thread. It keeps the session alive while handlers block the main thread.

import { type MessagePort, workerData } from "node:worker_threads";
import type { ThreadConfig, ToThread } from "../messages.js";
import { Runtime } from "./runtime.js";

const { config, port } = workerData as { config: ThreadConfig; port: MessagePort };
const runtime = new Runtime(config, (message) => port.postMessage(message));
port.on("message", (message: ToThread) => runtime.receive(message));
