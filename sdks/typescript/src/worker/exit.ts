// Observes the exit of the process, and describes it for the attempts that it interrupts.

import { setImmediate } from "node:timers";
import type { JobFailure } from "../client/info.js";
import { describe } from "./outcome.js";

export interface Uncaught {
  error: unknown;
  origin: NodeJS.UncaughtExceptionOrigin;
}

type ExitListener = (status: number, uncaught: Uncaught | undefined) => void;

const exitListeners = new Set<ExitListener>();
let lastUncaught: Uncaught | undefined;

function onUncaught(error: unknown, origin: NodeJS.UncaughtExceptionOrigin): void {
  lastUncaught = { error, origin };
  // If the event loop continues, the application has handled the exception.
  setImmediate(() => (lastUncaught = undefined));
}

function onExit(status: number): void {
  for (const listener of exitListeners) listener(status, lastUncaught);
}

/** Calls the listener when the process exits, without affecting whether it does. Returns a function that removes it. */
export function observeExit(listener: ExitListener): () => void {
  // All workers share two listeners, because Node.js warns about more than ten for one event.
  if (exitListeners.size === 0) process.on("uncaughtExceptionMonitor", onUncaught).on("exit", onExit);
  exitListeners.add(listener);
  return () => {
    exitListeners.delete(listener);
    if (exitListeners.size === 0) process.off("uncaughtExceptionMonitor", onUncaught).off("exit", onExit);
  };
}

export const BLOCKED: JobFailure = {
  class: "EventLoopBlocked",
  message: "The event loop of the handler's process was blocked for too long",
  details: "",
};

/** `event` completes the sentence "The handler's process ...". */
export function processCrashed(event: string, details = ""): JobFailure {
  return { class: "ProcessCrashed", message: `The handler's process ${event}`, details };
}

/** The exception may come from any job of the process, so its text is `disclosed` only if all jobs have one tenant. */
export function describeExit(status: number, uncaught: Uncaught | undefined, disclosed: boolean): JobFailure {
  if (!uncaught) return processCrashed(`called process.exit(${status})`);
  const cause = uncaught.origin === "unhandledRejection" ? "an unhandled rejection" : "an uncaught exception";
  const error = describe(uncaught.error);
  const event = `exited after ${cause}: ${error.class}`;
  return disclosed ? processCrashed(`${event}: ${error.message}`, error.details) : processCrashed(event);
}
