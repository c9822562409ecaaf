// JSON integers that a `number` would change are represented as `bigint`.

/** Every integer of up to 15 digits fits in a `number`. `\d{16,}` would overflow the stack on millions of digits. */
const LONG_NUMBER = /(?:^|[\s,:[])(-?\d{16}\d*)/g;

/** Whether the text is an integer that a `number` would print with other digits. */
export function needsBigint(text: string): boolean {
  return /^-?\d{16}\d*$/.test(text) && String(Number(text)) !== text;
}

/** Like `JSON.parse`, but it rounds no integer. */
export function parseJson(text: string): unknown {
  // A reviver makes parsing several times slower.
  if (!text.matchAll(LONG_NUMBER).some(([, digits = ""]) => needsBigint(digits))) return JSON.parse(text);
  return JSON.parse(text, (_, item: unknown, { source = "" }) => (needsBigint(source) ? BigInt(source) : item));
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
