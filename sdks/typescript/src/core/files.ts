import { readFileSync, statSync } from "node:fs";
import { InvalidArgumentError, messageOf } from "./errors.js";

/** Reads a text file in UTF-8, or in UTF-16 if it starts with a byte order mark. */
export function readText(field: string, path: string): string {
  let bytes: Buffer;
  try {
    bytes = readFileSync(path);
  } catch (error) {
    throw new InvalidArgumentError(field, `cannot read ${path}: ${messageOf(error)}`);
  }
  const encoding = { fffe: "utf-16le", feff: "utf-16be" }[bytes.toString("hex", 0, 2)];
  return new TextDecoder(encoding).decode(bytes);
}

/** Reads a file that holds a secret, and rejects it if other users have access to it. */
export function readSecret(field: string, path: string): string {
  const text = readText(field, path);
  if (process.platform !== "win32" && statSync(path).mode & 0o007) {
    throw new InvalidArgumentError(field, `${path} is accessible to all users; run chmod o-rwx ${path}`);
  }
  return text;
}
