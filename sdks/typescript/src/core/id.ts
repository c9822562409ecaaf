import { randomInt, randomUUID } from "node:crypto";

/** A UUID of version 7: a timestamp followed by random bits. */
export function newId(): string {
  const time = Date.now().toString(16).padStart(12, "0");
  return `${time.slice(0, 8)}-${time.slice(8)}-7${randomUUID().slice(15)}`;
}

/** Identifies one enqueue call across its retries. */
export function newNonce(): string {
  return String(randomInt(1, 2 ** 48));
}
