// Detects changes to source files. It polls, because a recursive `fs.watch` cannot skip node_modules.

import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { InvalidArgumentError } from "../../core/errors.js";

const INTERVAL = 500;
const ENTRIES_MAX = 50_000;
const SOURCE = /\.[cm]?[jt]sx?$/;

/** The paths, modification times and sizes of the source files, as one string. */
function fingerprint(roots: string[]): string {
  const directories = new Set(roots);
  const files: string[] = [];
  let entries = 0;
  for (const directory of directories) {
    try {
      for (const entry of readdirSync(directory, { withFileTypes: true })) {
        entries++;
        const path = join(directory, entry.name);
        if (entry.name.startsWith(".") || entry.name === "node_modules") continue;
        if (entry.isDirectory()) directories.add(path);
        const stats = SOURCE.test(entry.name) && statSync(path, { throwIfNoEntry: false });
        if (stats) files.push(`${path} ${stats.mtimeMs} ${stats.size}`);
      }
    } catch {
      // The directory is unreadable, or it was removed during the scan.
    }
    if (entries > ENTRIES_MAX)
      throw new InvalidArgumentError("--reload", `more than ${ENTRIES_MAX} files are in ${roots.join(" and ")}`);
  }
  return files.join("\n");
}

/** Calls `onChange` whenever source files have changed and then stayed the same for one interval. */
export function watchSources(roots: string[], onChange: () => void): void {
  let reported = fingerprint(roots);
  let previous = reported;
  setInterval(() => {
    const current = fingerprint(roots);
    if (current === previous && current !== reported) {
      reported = current;
      onChange();
    }
    previous = current;
  }, INTERVAL);
}
