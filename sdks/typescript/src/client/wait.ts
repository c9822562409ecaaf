import * as check from "../core/check.js";
import { WaitTimeoutError } from "../core/errors.js";
import { backoff, pause, SECOND, Timeout } from "../core/time.js";

export interface WaitOptions {
  /** How long to wait before throwing a `WaitTimeoutError`. Default: 10 minutes. */
  timeout?: check.Duration;
  signal?: AbortSignal;
}

export interface CancelOptions {
  /** How long a running handler may continue before it loses its lease. Default: the setting of its kind or queue. */
  grace?: check.Duration;
}

export function graceOf(options: CancelOptions): string | undefined {
  return check.optional(check.duration, "grace", check.options("options", options, ["grace"]).grace);
}

/** Calls `poll` until it returns a value. */
export async function waitFor<T>(
  subject: string,
  options: WaitOptions,
  poll: (signal: AbortSignal) => Promise<T | undefined>,
): Promise<T> {
  check.options("options", options, ["timeout", "signal"]);
  const limit = check.milliseconds("timeout", options.timeout ?? "10m", 1, check.TIMER_MAX);
  const timeout = new Timeout(limit, options.signal);
  try {
    for (let polls = 1; ; polls++) {
      const value = await poll(timeout.signal);
      if (value !== undefined) return value;
      await pause(backoff(polls, SECOND), timeout.signal);
    }
  } catch (error) {
    throw timeout.expired ? new WaitTimeoutError(`${subject} did not finish within ${limit} ms`) : error;
  } finally {
    timeout.release();
  }
}
