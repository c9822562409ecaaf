export const NO_BYTES: Uint8Array = new Uint8Array();

const encoder = new TextEncoder();

/** Unlike `Buffer.from`, this never returns a view of a shared pool, so the result is cheap to send to a thread. */
export function utf8(text: string): Uint8Array {
  return encoder.encode(text);
}

export function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

export function toBase64(bytes: Uint8Array): string {
  return asBuffer(bytes).toString("base64");
}

export function fromBase64(text: string | undefined): Uint8Array {
  return text ? Buffer.from(text, "base64") : NO_BYTES;
}

function isContinuation(byte: number | undefined): boolean {
  return byte !== undefined && (byte & 0xc0) === 0x80;
}

/** The longest prefix of the text that fits in `max` bytes of UTF-8. */
export function truncate(text: string, max: number): string {
  if (Buffer.byteLength(text) <= max) return text;
  const bytes = Buffer.from(text.slice(0, max + 1));
  let end = max;
  while (isContinuation(bytes[end])) end--;
  return bytes.toString("utf8", 0, end);
}

/** Shortens the text to `max` bytes of UTF-8 by replacing its middle with a marker. */
export function truncateMiddle(text: string, max: number): string {
  if (Buffer.byteLength(text) <= max) return text;
  const bytes = Buffer.from(text);
  const marker = (omitted: number): string => `\n[... ${omitted} bytes truncated ...]\n`;
  const half = Math.floor((max - marker(bytes.length).length) / 2);
  let head = half;
  let tail = bytes.length - half;
  while (isContinuation(bytes[head])) head--;
  while (isContinuation(bytes[tail])) tail++;
  return bytes.toString("utf8", 0, head) + marker(tail - head) + bytes.toString("utf8", tail);
}
