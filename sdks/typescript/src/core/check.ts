// Argument checks. Each returns the value in its wire form or throws an InvalidArgumentError.

import { inspect } from "node:util";
import { InvalidArgumentError } from "./errors.js";
import { DAY, SECOND } from "./time.js";

/** Milliseconds, or a number with a unit: `"250ms"`, `"30s"`, `"5m"`, `"1.5h"`, `"7d"`. */
export type Duration = number | `${number}${"ms" | "s" | "m" | "h" | "d"}`;

export const MONTH = 31 * DAY;
export const DECADE = 3650 * DAY;
/** The longest delay that a Node.js timer supports, rounded down. */
export const TIMER_MAX = 24 * DAY;

const UNITS: Record<string, number> = { d: DAY, h: 3600 * SECOND, m: 60 * SECOND, s: SECOND, ms: 1 };

export function invalid(field: string, value: unknown, expected: string): never {
  const shown = inspect(value, { depth: 0, maxStringLength: 60, maxArrayLength: 5, breakLength: Infinity });
  throw new InvalidArgumentError(field, `expected ${expected}, got ${shown}`);
}

export function text(field: string, value: unknown, maxBytes: number, minBytes = 0): string {
  if (typeof value !== "string") invalid(field, value, "a string");
  if (/\p{Surrogate}/u.test(value)) invalid(field, value, "a string without unpaired surrogates");
  const bytes = Buffer.byteLength(value);
  if (bytes < minBytes || bytes > maxBytes) {
    throw new InvalidArgumentError(field, `expected ${minBytes} to ${maxBytes} bytes, got ${bytes}`);
  }
  return value;
}

export function matching(field: string, value: unknown, pattern: RegExp, expected: string): string {
  return typeof value === "string" && pattern.test(value) ? value : invalid(field, value, expected);
}

export function name(field: string, value: unknown): string {
  return matching(field, value, /^[\w.-]{1,128}$/, "1 to 128 characters of A-Z a-z 0-9 . _ -");
}

export function uuid(field: string, value: unknown): string {
  return matching(field, value, /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i, "a UUID").toLowerCase();
}

export function integer(field: string, value: unknown, min: number, max: number): number {
  const valid = typeof value === "number" && Number.isInteger(value) && value >= min && value <= max;
  return valid ? value : invalid(field, value, `an integer from ${min} to ${max}`);
}

export function boolean(field: string, value: unknown): boolean {
  return typeof value === "boolean" ? value : invalid(field, value, "true or false");
}

export function callable<T>(field: string, value: T): T {
  return typeof value === "function" ? value : invalid(field, value, "a function");
}

export function choice<T>(field: string, value: unknown, choices: Record<string, T>): T {
  const chosen = typeof value === "string" && Object.hasOwn(choices, value) ? choices[value] : undefined;
  return chosen ?? invalid(field, value, `one of ${Object.keys(choices).join(", ")}`);
}

export function list<T>(field: string, value: readonly T[], max: number, min = 0): readonly T[] {
  if (!Array.isArray(value)) invalid(field, value, "an array");
  if (value.length < min || value.length > max) {
    throw new InvalidArgumentError(field, `expected ${min} to ${max} items, got ${value.length}`);
  }
  return value;
}

export function object<T>(field: string, value: T): T & object {
  const valid = typeof value === "object" && value !== null && !(Symbol.iterator in value);
  return valid ? value : invalid(field, value, "an object");
}

/** Rejects properties other than the known ones, so that a misspelled option is not ignored. */
export function options<T extends object>(field: string, value: T, known: readonly string[]): T {
  for (const key of Object.keys(object(field, value))) {
    if (!known.includes(key)) invalid(field, key, `only the options ${known.join(", ")}`);
  }
  return value;
}

/** Labels or metadata: up to 16 pairs of strings. */
export function pairs(field: string, value: Record<string, string>, maxBytes = 16 << 10): Record<string, string> {
  const entries = list(field, Object.entries(object(field, value)), 16);
  text(field, entries.map(([key, item]) => key + text(`${field}.${key}`, item, maxBytes)).join(""), maxBytes);
  return Object.fromEntries(entries);
}

function showDuration(value: number): string {
  const [unit, size] = Object.entries(UNITS).find(([, length]) => value >= length && value % length === 0) ?? ["ms", 1];
  return `${value / size}${unit}`;
}

export function milliseconds(field: string, value: unknown, min = 0, max = MONTH): number {
  const [, count, unit = ""] = (typeof value === "string" && /^(\d+(?:\.\d+)?)(ms|[smhd])$/.exec(value)) || [];
  const result = typeof value === "number" ? value : Number(count) * (UNITS[unit] ?? NaN);
  if (result >= min && result <= max) return Math.round(result);
  return invalid(
    field,
    value,
    `milliseconds or a duration such as "30s", from ${showDuration(min)} to ${showDuration(max)}`,
  );
}

export function duration(field: string, value: unknown, min = 0, max = MONTH): string {
  return `${milliseconds(field, value, min, max) / SECOND}s`;
}

export function timestamp(field: string, value: unknown): string {
  const valid = value instanceof Date && value.getTime() >= 0 && value.getUTCFullYear() <= 9999;
  return valid ? value.toISOString() : invalid(field, value, "a Date between the years 1970 and 9999");
}

/** Applies a check to a value that may be absent. */
export function optional<V, A extends unknown[], R>(
  check: (field: string, value: V, ...limits: A) => R,
  field: string,
  value: V | undefined,
  ...limits: A
): R | undefined {
  return value === undefined ? undefined : check(field, value, ...limits);
}
