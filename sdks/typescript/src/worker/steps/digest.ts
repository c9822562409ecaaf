// The digest of a child's arguments, by which a replay and a redrive detect that they have changed.

import { createHash } from "node:crypto";
import { decodeJson, encodeJson } from "../../core/json.js";
import type { Keyring } from "../../core/keyring.js";
import { utf8 } from "../../core/text.js";

/** JSON without whitespace and with sorted keys. */
function canonical(value: unknown): string {
  if (typeof value === "bigint") return String(value);
  if (typeof value !== "object" || value === null) return JSON.stringify(value) ?? "";
  if (Array.isArray(value)) return `[${value.map(canonical).join()}]`;
  const entries = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1));
  return `{${entries.map(([key, item]) => `${JSON.stringify(key)}:${canonical(item)}`).join()}}`;
}

export function argumentsDigest(input: unknown, keyring: Keyring | undefined): string {
  const text = input instanceof Uint8Array ? input : utf8(canonical(decodeJson("input", encodeJson("input", input))));
  const hash = keyring?.digest(text) ?? createHash("sha256").update(text).digest();
  return String(hash.readBigUInt64BE() || 1n);
}
