// JSON integers that a `number` would change are represented as `bigint`. Node.js 20 gives neither a reviver nor a
// replacer access to the digits, so they pass through JSON.parse and JSON.stringify as marked strings.

import { randomUUID } from "node:crypto";

let randomMark: string | undefined;
/** Generated on first use, because workerd provides no random numbers while modules load. */
const mark = (): string => (randomMark ??= `bigint:${randomUUID()}:`);
/** Every integer of up to 15 digits fits in a `number`. */
const LONG_NUMBER = /(?:^|[\s,:[])-?\d{16}/;
const ESCAPE_QUOTE_OR_NUMBER = /\\.|"|-?\d[\d.e+-]*/gi;

/** Whether the text is an integer that a `number` would print with other digits. */
export function needsBigint(text: string): boolean {
  return /^-?\d{16,}$/.test(text) && String(Number(text)) !== text;
}

/** Like `JSON.parse`, but it rounds no integer. */
export function parseJson(text: string): unknown {
  const value: unknown = JSON.parse(text);
  if (!LONG_NUMBER.test(text)) return value;
  let inString = false;
  const marked = text.replace(ESCAPE_QUOTE_OR_NUMBER, (token) => {
    if (token === '"') inString = !inString;
    return !inString && needsBigint(token) ? `"${mark()}${token}"` : token;
  });
  if (marked.length === text.length) return value;
  return JSON.parse(marked, (_, item: unknown) =>
    typeof item === "string" && item.startsWith(mark()) ? BigInt(item.slice(mark().length)) : item,
  );
}

/** Replaces each `bigint` in a result of `parseJson` with the nearest `number`, in place. */
export function roundBigints(value: unknown): unknown {
  const root = { value };
  const pending: Record<string, unknown>[] = [root];
  for (const parent of pending) {
    for (const [key, item] of Object.entries(parent)) {
      if (typeof item === "bigint") parent[key] = Number(item);
      else if (item && typeof item === "object" && !ArrayBuffer.isView(item)) pending.push(item as typeof parent);
    }
  }
  return root.value;
}

export function markBigint(value: bigint): string {
  return mark() + value;
}

/** Replaces the strings from `markBigint` in a JSON text with integers. */
export function unmarkBigints(text: string): string {
  return text.replace(new RegExp(`"${mark()}(-?\\d+)"`, "g"), "$1");
}
