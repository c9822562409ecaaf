import type { StandardSchemaV1 } from "@standard-schema/spec";
import { InvalidArgumentError, messageOf } from "./errors.js";
import { needsBigint, parseJson } from "./integers.js";
import { NO_BYTES, utf8 } from "./text.js";

const decoder = new TextDecoder("utf-8", { fatal: true });

/** Describes a value that `JSON.stringify` would drop or silently replace. */
function unsupported(value: unknown): string | undefined {
  switch (typeof value) {
    case "number":
      return Number.isFinite(value) ? undefined : String(value);
    case "bigint":
      return "a bigint that would arrive as a number; convert it to a number or a string";
    case "function":
    case "symbol":
      return `a ${typeof value}`;
    case "object": {
      if (value === null || Array.isArray(value)) return undefined;
      const tag = Object.prototype.toString.call(value);
      return tag === "[object Object]" ? undefined : `an instance of ${tag.slice(8, -1)}`;
    }
    default:
      return undefined;
  }
}

/** Serialises a value as JSON. `undefined` becomes no bytes. */
export function encodeJson(field: string, value: unknown): Uint8Array {
  if (value === undefined) return NO_BYTES;
  try {
    const text = JSON.stringify(value, function (this: Record<string, unknown>, key, item: unknown) {
      if (typeof item === "bigint" && needsBigint(String(item))) return JSON.rawJSON(String(item));
      const original = this[key];
      // Both have a toJSON method that hides the problem.
      const lossy =
        original instanceof Uint8Array
          ? "binary data"
          : item === null && original instanceof Date
            ? "an invalid Date"
            : undefined;
      const problem = lossy ?? unsupported(item);
      if (problem) throw new TypeError(`${key ? `property "${key}"` : "the value"} is ${problem}`);
      return item;
    });
    return utf8(text);
  } catch (error) {
    throw new InvalidArgumentError(field, `cannot be serialised as JSON: ${messageOf(error)}`);
  }
}

export function decodeJson(field: string, bytes: Uint8Array): unknown {
  if (bytes.length === 0) return undefined;
  try {
    return parseJson(decoder.decode(bytes));
  } catch (error) {
    throw new InvalidArgumentError(field, `is not valid JSON: ${messageOf(error)}`);
  }
}

/** Decodes data that has no content type: JSON if it parses, otherwise the bytes. */
export function decodeJsonOrBytes(bytes: Uint8Array): unknown {
  try {
    return decodeJson("data", bytes);
  } catch {
    return bytes;
  }
}

/** Returns the schema's output for the value. The result is a promise only if the schema is asynchronous. */
export function validate(field: string, schema: StandardSchemaV1 | undefined, value: unknown): unknown {
  if (!schema) return value;
  const unwrap = (result: StandardSchemaV1.Result<unknown>): unknown => {
    if (!result.issues) return result.value;
    const path = (issue: StandardSchemaV1.Issue | undefined): string =>
      [field, ...(issue?.path ?? []).map((part) => String(typeof part === "object" ? part.key : part))].join(".");
    const [first, ...others] = result.issues.slice(0, 5);
    const problems = [first?.message ?? "is invalid", ...others.map((issue) => `${path(issue)}: ${issue.message}`)];
    throw new InvalidArgumentError(path(first), problems.join("; "));
  };
  const result = schema["~standard"].validate(value);
  return "then" in result ? result.then(unwrap) : unwrap(result);
}
