// Watches one job, batch or workflow from a browser. This file has no imports, so a page can load it without a bundler.

/** The progress of a job, batch or workflow. It never contains a payload, result or error. */
export interface WatchedProgress {
  state: "waiting" | "running" | "succeeded" | "failed" | "cancelled";
  finished: boolean;
  done: number;
  /** 0 if the total is unknown. */
  total: number;
  unit: string;
  /** The handler's progress message. Empty if the job is encrypted. */
  message: string;
  /** The estimated completion time of a running job. */
  expectedEnd: Date | undefined;
  /** Whether the token permits cancellation and the target has not finished. */
  canCancel: boolean;
}

export interface WatcherOptions {
  /** The URLs of one or more nodes, or of a proxy in front of them. They are tried in this order. */
  address: string | readonly string[];
  /** A watch token from your application's server. */
  token: string;
  /** Returns a new token when the current one has expired. An error that it throws is passed to the caller. */
  renewToken?: (signal: AbortSignal) => Promise<string>;
  /** Milliseconds between polls, from 100. Default: 1,000. */
  interval?: number;
  /** The time limit of one request in milliseconds, including retries and renewals. Default: 60,000. */
  timeout?: number;
  /** Stops the watcher. The iteration ends without an error, and `get` and `cancel` reject with the signal's reason. */
  signal?: AbortSignal;
}

const REJECTIONS = ["WATCH_TOKEN_EXPIRED", "WATCH_TOKEN_INVALID", "WATCH_FORBIDDEN", "WATCH_TARGET_GONE"] as const;

/** The cluster rejected the token, or no node responded within the timeout (`UNAVAILABLE`). */
export class WatchError extends Error {
  override name = "WatchError";

  constructor(
    readonly reason: (typeof REJECTIONS)[number] | "UNAVAILABLE",
    message: string,
  ) {
    super(message);
  }
}

interface ResponseJson extends Omit<WatchedProgress, "expectedEnd"> {
  expectedEnd: string | null;
  details?: { debug?: { reason?: string } }[];
}

const OPTIONS = ["address", "token", "renewToken", "interval", "timeout", "signal"];
/** Milliseconds that one node gets to respond. */
const ATTEMPT_TIME = 5000;
const RETRY_DELAY_MAX = 2000;
const DURATION_MAX = 86_400_000;

function invalid(field: string, expected: string, value: unknown): never {
  throw new TypeError(`${field}: expected ${expected}, got ${JSON.stringify(value)}`);
}

function checkAddress(address: unknown): string {
  if (typeof address === "string" && /^https?:\/\/[^\s/?#@]+(\/[^\s?#]*)?$/.test(address))
    return address.replace(/\/$/, "");
  return invalid("address", "a URL such as https://muster.example.com:7001", address);
}

function checkToken(field: string, token: unknown): string {
  if (typeof token === "string" && /^mwt_[\w-]+$/.test(token)) return token;
  // The value is not shown, because it may be an API key.
  throw new TypeError(`${field}: expected a watch token, which starts with mwt_`);
}

function checkDuration(field: string, value: unknown): number {
  if (typeof value === "number" && value >= 100 && value <= DURATION_MAX) return value;
  return invalid(field, `100 to ${DURATION_MAX} milliseconds`, value);
}

/** Runs `action` with a signal that aborts after a timeout or with `parent`. Rejects as soon as that signal aborts. */
async function within<T>(
  milliseconds: number,
  parent: AbortSignal | undefined,
  action: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  if (parent?.aborted) throw parent.reason;
  const controller = new AbortController();
  const { signal } = controller;
  const forward = (): void => controller.abort(parent?.reason);
  const timer = setTimeout(() => controller.abort(new Error(`no response within ${milliseconds} ms`)), milliseconds);
  parent?.addEventListener("abort", forward);
  try {
    return await new Promise<T>((resolve, reject) => {
      signal.addEventListener("abort", () => reject(signal.reason));
      action(signal).then(resolve, reject);
    });
  } finally {
    clearTimeout(timer);
    parent?.removeEventListener("abort", forward);
  }
}

/** Resolves after the delay, or earlier if the signal aborts. */
function pause(milliseconds: number, signal: AbortSignal | undefined): Promise<void> {
  return within(milliseconds, signal, () => new Promise<void>(() => {})).catch(() => {});
}

/** Sends one request. Any error other than a `WatchError` may not occur on another node or at a later time. */
async function send(url: string, method: string, token: string, signal: AbortSignal): Promise<WatchedProgress> {
  const headers = { authorization: `Bearer ${token}` };
  const response = await fetch(url, { method, headers, signal, credentials: "omit" });
  const body = (await response.json().catch(() => undefined)) as ResponseJson | undefined;
  if (response.ok && typeof body?.finished === "boolean") {
    return {
      ...body,
      message: body.message.startsWith("encrypted;") ? "" : body.message,
      expectedEnd: body.expectedEnd ? new Date(body.expectedEnd) : undefined,
    };
  }
  const reason = REJECTIONS.find((known) => body?.details?.some(({ debug }) => debug?.reason === known));
  throw reason
    ? new WatchError(reason, body?.message ?? reason)
    : new Error(`unexpected HTTP ${response.status} response`);
}

/** Follows the target of a watch token. Iterate over it with `for await` to receive each change. */
export class Watcher implements AsyncIterable<WatchedProgress> {
  readonly #addresses: string[];
  readonly #renewToken: WatcherOptions["renewToken"];
  readonly #interval: number;
  readonly #timeout: number;
  readonly #signal: AbortSignal | undefined;
  #token: string;
  /** The index of the address that responded last. */
  #node = 0;

  constructor(options: WatcherOptions) {
    const unknown = Object.keys(options).find((key) => !OPTIONS.includes(key));
    if (unknown !== undefined) invalid("options", `only the options ${OPTIONS.join(", ")}`, unknown);
    const { address, token, renewToken, interval = 1000, timeout = 60_000, signal } = options;
    this.#addresses = [address].flat().map(checkAddress);
    if (this.#addresses.length === 0) invalid("address", "at least one URL", address);
    if (renewToken !== undefined && typeof renewToken !== "function") invalid("renewToken", "a function", renewToken);
    this.#token = checkToken("token", token);
    this.#renewToken = renewToken;
    this.#interval = checkDuration("interval", interval);
    this.#timeout = checkDuration("timeout", timeout);
    this.#signal = signal;
  }

  /** Returns the current progress. */
  get(): Promise<WatchedProgress> {
    return this.#request("GET", "/watch");
  }

  /** Cancels the target and returns its progress. The target remains `running` until its handlers have stopped. */
  cancel(): Promise<WatchedProgress> {
    return this.#request("POST", "/watch/cancel");
  }

  /** Yields the progress now and after each change, until the target finishes or the signal aborts. */
  async *[Symbol.asyncIterator](): AsyncGenerator<WatchedProgress, void> {
    for (let previous = ""; ; await pause(this.#interval, this.#signal)) {
      let progress: WatchedProgress;
      try {
        progress = await this.get();
      } catch (error) {
        if (this.#signal?.aborted) return;
        throw error;
      }
      const current = JSON.stringify(progress);
      if (current !== previous) yield progress;
      if (progress.finished) return;
      previous = current;
    }
  }

  /** Tries one node after another. Both requests are idempotent, so they can be retried after any failure. */
  async #request(method: string, path: string): Promise<WatchedProgress> {
    let deadline: AbortSignal | undefined;
    let lastFailure = "none";
    const attempts = async (signal: AbortSignal): Promise<WatchedProgress> => {
      deadline = signal;
      for (let failures = 0, node = this.#node, justRenewed = false; ;) {
        const url = `${this.#addresses[node]}${path}`;
        try {
          const progress = await within(ATTEMPT_TIME, signal, (attempt) => send(url, method, this.#token, attempt));
          this.#node = node;
          return progress;
        } catch (error) {
          if (signal.aborted) throw error;
          if (error instanceof WatchError) {
            if (error.reason !== "WATCH_TOKEN_EXPIRED" || !this.#renewToken || justRenewed) throw error;
            lastFailure = "the token expired and renewToken did not return";
            this.#token = checkToken("renewToken", await this.#renewToken(signal));
            justRenewed = true;
            continue;
          }
          lastFailure = `${url}: ${(error as Error).message}`;
        }
        justRenewed = false;
        node = (node + 1) % this.#addresses.length;
        await pause(Math.min(50 * 2 ** failures++, RETRY_DELAY_MAX) * (0.5 + Math.random() / 2), signal);
      }
    };
    try {
      return await within(this.#timeout, this.#signal, attempts);
    } catch (error) {
      if (!deadline?.aborted || this.#signal?.aborted) throw error;
      // Browsers report a rejected origin in the same way as a network failure.
      throw new WatchError(
        "UNAVAILABLE",
        `No node returned the progress within ${this.#timeout} ms (last failure: ${lastFailure}). ` +
          "Check the addresses, and that api.watch_origins lists this page's origin",
      );
    }
  }
}
