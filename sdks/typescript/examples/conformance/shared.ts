// The client, the settings and the JSON lines of the conformance program.

import { defineJob, Muster } from "muster-jobs";

const STRING_OR_NUMBER = /"(?:\\.|[^"\\])*"|-?\d[\d.e+-]*/gi;

export const setting = (name: string): number => Number(process.env[`CONFORMANCE_${name}`]);
export const muster = new Muster({ timeout: 1000 * setting("TIMEOUT") });
export const noop = defineJob("noop", { version: 2 });

/** Like `JSON.parse`, but an integer whose digits a `number` would change becomes a `bigint`. */
export function parse(line: string): unknown {
  const wrapped = line.replace(STRING_OR_NUMBER, (token) =>
    /^-?\d+$/.test(token) && String(Number(token)) !== token ? `{"$bigint":"${token}"}` : token,
  );
  return JSON.parse(wrapped, (_, value) => (value?.$bigint ? BigInt(value.$bigint) : value));
}

/** Like `JSON.stringify`, but it writes a `bigint` as an integer. */
export function stringify(value: unknown): string {
  const text = JSON.stringify(value, (_, item) => (typeof item === "bigint" ? { $bigint: String(item) } : item));
  return text?.replace(/\{"\$bigint":"(-?\d+)"\}/g, "$1") ?? "";
}

export const emit = (event: string, fields: object): void => console.log(stringify({ event, ...fields }));
