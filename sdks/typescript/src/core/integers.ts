// JSON integers that a `number` would change are represented as `bigint`.

/** Every integer of up to 15 digits fits in a `number`. */
const LONG_NUMBER = /(?:^|[\s,:[])-?\d{16}/;
const ESCAPE_QUOTE_OR_NUMBER = /\\.|"|-?\d[\d.e+-]*/gi;

/** Whether the text is an integer that a `number` would print with other digits. */
export function needsBigint(text: string): boolean {
  // `\d{16,}` would overflow the stack on millions of digits.
  return /^-?\d{16}\d*$/.test(text) && String(Number(text)) !== text;
}

function containsBigint(json: string): boolean {
  if (!LONG_NUMBER.test(json)) return false;
  let inString = false;
  for (const [token] of json.matchAll(ESCAPE_QUOTE_OR_NUMBER)) {
    if (token === '"') inString = !inString;
    else if (!inString && needsBigint(token)) return true;
  }
  return false;
}

/** Like `JSON.parse`, but it rounds no integer. */
export function parseJson(text: string): unknown {
  // A reviver makes parsing several times slower, and limits the depth of the value.
  if (!containsBigint(text)) return JSON.parse(text);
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
