// Entry point of the helper thread of a supervised process. It relays messages while handlers block the main thread.

import { Socket } from "node:net";
import { workerData } from "node:worker_threads";
import { Gate } from "../gate.js";
import type { FromHandlers, ThreadData, ToHandlers } from "../messages.js";
import { FROM_HANDLERS_FD, killGroup, readMessages, TO_HANDLERS_FD, writeMessage } from "./channel.js";

const { config, port, memory } = workerData as ThreadData;
const gate = new Gate(memory);
const input = new Socket({ fd: TO_HANDLERS_FD });
const output = new Socket({ fd: FROM_HANDLERS_FD });

function send(message: FromHandlers | Uint8Array): void {
  const isLast = !(message instanceof Uint8Array) && message.type === "exiting";
  writeMessage(output, message, isLast ? () => gate.allowExit() : undefined);
}

// Without the supervisor the leases are lost, and the handlers would run alongside their jobs' next attempts.
for (const socket of [input, output]) socket.on("error", () => {}).on("close", () => killGroup(process.pid));
readMessages(input, (message: ToHandlers) => {
  if (message.type === "recall") send({ type: "recalled", first: gate.recall(message.end), end: message.end });
  else port.postMessage(message);
});
port.on("message", send);
send({ type: "ready", config });
