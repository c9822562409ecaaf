// Messages over the sockets between a supervisor and a handler process. Each has a 32-bit length prefix.

import type { Duplex } from "node:stream";
import { pack, unpack } from "../../core/clone.js";

/**
 * The sockets' file descriptors in the handler process. Each direction has its own socket, because a write to a process
 * that has exited destroys the socket, together with the messages that have not been read from it.
 */
export const TO_HANDLERS_FD = 3;
export const FROM_HANDLERS_FD = 4;
const HEADER_BYTES = 4;

/** `message` may be packed already. */
export function writeMessage(socket: Duplex, message: object, onWritten?: () => void): void {
  const body = message instanceof Uint8Array ? message : pack(message);
  const frame = Buffer.allocUnsafe(HEADER_BYTES + body.length);
  frame.set(body, frame.writeUInt32LE(body.length));
  socket.write(frame, onWritten);
}

export function readMessages<Message>(socket: Duplex, receive: (message: Message) => void): void {
  let chunks: Buffer[] = [];
  let size = 0;
  let needed = HEADER_BYTES;
  socket.on("data", (chunk: Buffer) => {
    chunks.push(chunk);
    size += chunk.length;
    if (size < needed) return;
    let rest = chunks.length === 1 ? chunk : Buffer.concat(chunks);
    for (;;) {
      needed = HEADER_BYTES + (rest.length < HEADER_BYTES ? 0 : rest.readUInt32LE());
      if (rest.length < needed) break;
      receive(unpack(rest.subarray(HEADER_BYTES, needed)));
      rest = rest.subarray(needed);
    }
    chunks = rest.length > 0 ? [rest] : [];
    size = rest.length;
  });
}

/** Kills a handler process together with its subprocesses. */
export function killGroup(pid: number): void {
  try {
    process.kill(process.platform === "win32" ? pid : -pid, "SIGKILL");
  } catch {
    // All processes of the group have exited.
  }
}
