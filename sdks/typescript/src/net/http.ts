// The JSON API over `fetch`.

import { randomUUID } from "node:crypto";
import { setMaxListeners } from "node:events";
import type { DescMethod } from "@bufbuild/protobuf";
import { type ErrorDetails, needsRelease5 } from "../core/errors.js";
import { parseJson } from "../core/integers.js";
import { IS_WORKERD } from "../core/runtime.js";
import { pause, SECOND, Timeout } from "../core/time.js";
import { ClusterService, type GetStatusResponseJson } from "../gen/muster/v1/admin_pb.js";
import type { CallOptions } from "./backend.js";
import { Failure, Retries } from "./failure.js";
import { Nodes, type Status } from "./nodes.js";
import { headers, secureContext, type Settings } from "./settings.js";

/** The time that one node gets to respond, plus one second for each MiB of the request. */
const ATTEMPT_TIME = 5 * SECOND;
/** The node ends a request at its deadline; this lets its response arrive. */
const GRACE = 200;
const PROBE_TIME = 2 * SECOND;
/** Nodes send an empty line on an idle stream every ten seconds. */
const STREAM_SILENCE = 25 * SECOND;

export const CLOSED: ErrorDetails = { code: "canceled", reason: "CLIENT_STOPPED", message: "The client is closed" };

interface ErrorJson {
  code?: string;
  message?: string;
  details?: {
    type?: string;
    debug?: {
      domain?: string;
      reason?: string;
      metadata?: Record<string, string>;
      retryDelay?: string;
      fieldViolations?: { field?: string }[];
    };
  }[];
}

/** Converts a duration of protobuf's JSON mapping, such as `"1.5s"`, to milliseconds. */
export function parseDuration(text: string | undefined): number | undefined {
  return text === undefined ? undefined : Number.parseFloat(text) * SECOND;
}

/** Only an error with the cluster's own `ErrorInfo` proves the outcome of a request. Others come from a proxy. */
function failureOf(address: string, status: number, text: string): Failure {
  try {
    const error: ErrorJson = JSON.parse(text);
    const detail = (type: string) => error.details?.find((item) => item.type === `google.rpc.${type}`)?.debug;
    const info = detail("ErrorInfo");
    if (info?.domain === "muster") {
      const { message = "" } = error;
      // The JSON API of an older node rejects the unknown field in every call that describes jobs.
      const option =
        info.reason === "REQUEST_UNREADABLE" && /field name '(onFailure|failOnTimeout)'/.exec(message)?.[1];
      return Failure.ofCluster({
        code: error.code ?? "unknown",
        reason: info.reason ?? "",
        message: option ? needsRelease5(option) : message,
        field: detail("BadRequest")?.fieldViolations?.[0]?.field,
        retryAfter: parseDuration(detail("RetryInfo")?.retryDelay),
        facts: info.metadata,
      });
    }
  } catch {
    // The body is not an error of the cluster.
  }
  const message = `${address} responded with HTTP ${status}: ${text.slice(0, 200).trim()}`;
  const temporary = status >= 499 || status === 408 || status === 429;
  return new Failure(temporary ? "unanswered" : "foreign", { code: "unknown", reason: "NO_ANSWER", message });
}

interface Sender {
  fetch(url: string, init: RequestInit): Promise<Response>;
  close(): Promise<void>;
}

/**
 * Calls the global `fetch` with the application's dispatcher, but without the HTTP/2 that Node.js negotiates over TLS.
 * With HTTP/2, a retry after a timeout would share the connection that has stopped responding.
 */
async function fetchWithHttp1(url: string, init: RequestInit): Promise<Response> {
  if (!url.startsWith("https:") || !process.versions.undici) return fetch(url, init);
  const { getGlobalDispatcher } = await import("undici");
  const http1 = { allowH2: false };
  const dispatcher: unknown = getGlobalDispatcher().compose(
    (dispatch) => (options, handler) => dispatch({ ...options, ...http1 }, handler),
  );
  return fetch(url, { ...init, dispatcher } as RequestInit);
}

/** The global `fetch` has no TLS options, so a client that needs them uses the library behind it. */
async function createSender(settings: Settings): Promise<Sender> {
  if (!settings.tls) return { fetch: fetchWithHttp1, close: async () => {} };
  const undici = await import("undici");
  const dispatcher = new undici.Agent({
    connect: (options, callback) =>
      undici.buildConnector({ allowH2: false, secureContext: secureContext(settings) })(options, callback),
  });
  const send = undici.fetch as unknown as (url: unknown, init: object) => Promise<Response>;
  return { fetch: (url, init) => send(url, { ...init, dispatcher }), close: () => dispatcher.destroy() };
}

export class Http {
  readonly nodes: Nodes;
  readonly #closing = IS_WORKERD ? undefined : new AbortController();
  readonly closed: AbortSignal | undefined = this.#closing?.signal;
  isClosed = false;
  #sender: Promise<Sender> | undefined;

  constructor(readonly settings: Settings) {
    this.nodes = new Nodes(settings, (address) => this.#status(address));
    if (this.closed) setMaxListeners(0, this.closed);
  }

  /** Sends a request to one node after another until it succeeds, is rejected or times out. */
  async call(method: DescMethod, body: string, options: CallOptions): Promise<unknown> {
    const retries = new Retries(this.settings.timeout + (options.hold ?? 0) + (options.extraTime ?? 0), options.id);
    const requestId = randomUUID();
    for (;;) {
      try {
        return await this.attempt(method, body, retries.timeLeft, options, requestId);
      } catch (error) {
        const { details } = error as Failure;
        if (options.failIfFull && details.code === "resource_exhausted" && details.reason !== "OVERLOADED")
          throw retries.error(details);
        await this.#waitForRetry(retries, error as Failure, options.signal);
      }
    }
  }

  /** Sends a request once. Rejects with a `Failure`. */
  async attempt(
    method: DescMethod,
    body: string,
    timeLeft: number,
    options: CallOptions,
    requestId?: string,
  ): Promise<unknown> {
    const address = this.nodes.pick();
    const time = Math.ceil(Math.max(1, Math.min(timeLeft, (options.hold ?? ATTEMPT_TIME) + body.length / 1024)));
    const extra = {
      "connect-timeout-ms": String(time),
      ...(requestId !== undefined && { "muster-request-id": requestId }),
      ...(options.divisible && { "muster-divisible": "true" }),
    };
    const timeout = new Timeout(time + GRACE, this.closed, options.signal);
    try {
      const response = await this.#post(
        address,
        method,
        body,
        { ...headers(this.settings, options.tenant), ...extra },
        timeout,
      );
      // Under Jest, `response.json()` returns objects of another realm, which fail strict equality checks.
      const message = parseJson(await response.text());
      this.nodes.succeeded(address);
      void this.nodes.refresh(address);
      return message;
    } catch (error) {
      throw this.#failed(address, timeout.expired ? Failure.noAnswer(address, time) : error, options.signal);
    } finally {
      timeout.release();
    }
  }

  /** Yields the messages of a server stream, and reopens it whenever it ends or breaks. The caller ends the iteration. */
  async *stream(method: DescMethod, body: string, options: CallOptions): AsyncGenerator<unknown, never> {
    let retries: Retries | undefined = new Retries(this.settings.timeout);
    for (;;) {
      const address = this.nodes.pick();
      const timeout = new Timeout(STREAM_SILENCE, this.closed, options.signal);
      let failure: Failure;
      try {
        const response = await this.#post(address, method, body, headers(this.settings, options.tenant), timeout);
        void this.nodes.refresh(address);
        let partial = "";
        for await (const chunk of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
          timeout.restart();
          const lines = chunk.split("\n");
          lines[0] = partial + lines[0];
          partial = lines.pop() ?? "";
          for (const line of lines.filter((text) => text.trim() !== "")) {
            const message = parseJson(line) as { error?: unknown };
            if (message.error) throw failureOf(address, 500, JSON.stringify(message.error));
            retries = undefined;
            yield message;
          }
        }
        throw new Error("The stream ended early");
      } catch (error) {
        failure = this.#failed(
          address,
          timeout.expired ? Failure.noAnswer(address, STREAM_SILENCE) : error,
          options.signal,
        );
      } finally {
        timeout.release();
      }
      retries ??= new Retries(this.settings.timeout);
      await this.#waitForRetry(retries, failure, options.signal);
    }
  }

  async close(): Promise<void> {
    if (this.isClosed) return;
    this.isClosed = true;
    this.#closing?.abort();
    await (await this.#sender)?.close();
  }

  async #waitForRetry(retries: Retries, failure: Failure, signal: AbortSignal | undefined): Promise<void> {
    const delay = retries.delayAfter(failure);
    if (delay !== undefined) await pause(delay, this.closed, signal);
    signal?.throwIfAborted();
    if (this.isClosed) throw retries.error(CLOSED);
    if (delay === undefined) throw retries.error();
  }

  #failed(address: string, error: unknown, signal: AbortSignal | undefined): Failure {
    const failure = Failure.ofNetwork(address, error);
    if (signal?.aborted || failure.verdict === "rejected" || failure.details.code === "resource_exhausted")
      return failure;
    this.nodes.avoid(address, failure);
    return this.nodes.allUntrusted ? new Failure("rejected", failure.details) : failure;
  }

  async #post(
    address: string,
    method: DescMethod,
    body: string,
    extra: Record<string, string>,
    { signal }: Timeout,
  ): Promise<Response> {
    if (this.isClosed) throw new Failure("rejected", CLOSED);
    const sender = await (this.#sender ??= createSender(this.settings));
    const response = await sender.fetch(`${address}/${method.parent.typeName}/${method.name}`, {
      method: "POST",
      headers: { "content-type": "application/json", ...extra },
      redirect: "manual",
      body,
      signal,
    });
    if (!response.ok) throw failureOf(address, response.status, await response.text());
    return response;
  }

  async #status(address: string): Promise<Status> {
    const timeout = new Timeout(PROBE_TIME, this.closed);
    try {
      const response = await this.#post(
        address,
        ClusterService.method.getStatus,
        "{}",
        headers(this.settings, undefined),
        timeout,
      );
      const { clusterId = "", leaderId, members = [] } = (await response.json()) as GetStatusResponseJson;
      return {
        clusterId,
        hasLeader: leaderId !== undefined,
        members: members.map((member) => ({ address: member.apiAddress ?? "", isLeader: member.nodeId === leaderId })),
      };
    } finally {
      timeout.release();
    }
  }
}
