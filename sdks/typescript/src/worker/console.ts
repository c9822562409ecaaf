// Copies console output to the log of the job that produced it.

import { AsyncLocalStorage } from "node:async_hooks";
import type { JobContext } from "./context.js";

type Log = Pick<JobContext, "log" | "logDebug">;

const currentLog = new AsyncLocalStorage<Log | undefined>();
let installed = false;

/** The wrappers stay installed, because other libraries may have wrapped them in turn. */
function install(): void {
  installed = true;
  for (const method of ["debug", "log", "info", "warn", "error"] as const) {
    const original = console[method];
    console[method] = (...values: unknown[]): void => {
      currentLog.getStore()?.[method === "debug" ? "logDebug" : "log"](...values);
      original.apply(console, values);
    };
  }
}

/** Runs `run`, and passes the console output of everything that it starts to `log`. */
export function captureConsole<T>(log: Log | undefined, run: () => T): T {
  if (!installed) install();
  return currentLog.run(log, run);
}

/** Runs code that does not belong to the current job. */
export function withoutCapture<T>(run: () => T): T {
  return currentLog.getStore() ? currentLog.run(undefined, run) : run();
}
