import { type ErrorDetails, messageOf, NotDoneError, OutcomeUnknownError, type RequestError } from "../core/errors.js";
import { backoff, now } from "../core/time.js";

/** Status codes by their gRPC number. */
export const CODES = [
  "ok",
  "canceled",
  "unknown",
  "invalid_argument",
  "deadline_exceeded",
  "not_found",
  "already_exists",
  "permission_denied",
  "resource_exhausted",
  "failed_precondition",
  "aborted",
  "out_of_range",
  "unimplemented",
  "internal",
  "unavailable",
  "data_loss",
  "unauthenticated",
];

/**
 * - `rejected`: the cluster rejected the request and would reject it again.
 * - `retry`: the request had no effect and may succeed later or on another node.
 * - `unanswered`: the request may have taken effect.
 * - `foreign`: something other than the cluster responded and would respond the same way again.
 */
type Verdict = "rejected" | "retry" | "unanswered" | "foreign";

/** Why one attempt of a request failed. */
export class Failure extends Error {
  constructor(
    readonly verdict: Verdict,
    readonly details: ErrorDetails,
    /** Whether the cluster itself reported the failure. */
    readonly fromCluster = false,
  ) {
    super(`${details.reason}: ${details.message}`);
  }

  static ofCluster(details: ErrorDetails): Failure {
    const { code, reason, retryAfter } = details;
    if (code === "deadline_exceeded") return new Failure("unanswered", details, true);
    const temporary =
      code === "unavailable" ||
      code === "aborted" ||
      reason === "SESSION_CLOSED" ||
      (code === "resource_exhausted" && retryAfter !== undefined);
    return new Failure(temporary ? "retry" : "rejected", details, true);
  }

  static noAnswer(address: string, milliseconds: number): Failure {
    const message = `${address} did not respond within ${Math.round(milliseconds)} ms`;
    return new Failure("unanswered", { code: "deadline_exceeded", reason: "NO_ANSWER", message });
  }

  /** Classifies a network error. Only an error while connecting proves that the request was not sent. */
  static ofNetwork(address: string, error: unknown): Failure {
    if (error instanceof Failure) return error;
    let cause = error as { cause?: unknown; errors?: unknown[]; code?: unknown; syscall?: unknown } | undefined;
    for (let depth = 0; depth < 8 && (cause?.cause ?? cause?.errors?.[0]); depth++) {
      cause = (cause?.cause ?? cause?.errors?.[0]) as typeof cause;
    }
    const code = String(cause?.code);
    const details = { code: "unavailable", message: `${address}: ${messageOf(cause).trim()}` };
    if (/CERT|^UNABLE_TO_|^ERR_SSL_(WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG|.*UNKNOWN_CA)$/.test(code)) {
      return new Failure("retry", { ...details, reason: "TLS_FAILED" });
    }
    if (cause?.syscall === "connect" || cause?.syscall === "getaddrinfo" || code === "UND_ERR_CONNECT_TIMEOUT") {
      return new Failure("retry", { ...details, reason: "NO_NODE_REACHABLE" });
    }
    return new Failure("unanswered", { ...details, reason: "CONNECTION_BROKEN" });
  }
}

/** Decides whether a request is retried, and whether it may have taken effect when it is not. */
export class Retries {
  readonly #deadline: number;
  #failures = 0;
  #maybeDone = false;
  #last: ErrorDetails = {
    code: "deadline_exceeded",
    reason: "NO_NODE_REACHABLE",
    message: "The request timed out before it was sent",
  };

  constructor(
    timeout: number,
    readonly id?: string,
  ) {
    this.#deadline = now() + timeout;
  }

  get timeLeft(): number {
    return this.#deadline - now();
  }

  /** Records a failure. Returns the delay before the next attempt, or `undefined` if there is none. */
  delayAfter({ verdict, details }: Failure): number | undefined {
    this.#last = details;
    this.#maybeDone ||= verdict === "unanswered" || verdict === "foreign";
    if (verdict === "rejected" || verdict === "foreign") return undefined;
    const delay = details.retryAfter ?? backoff(++this.#failures, 500);
    return delay < this.timeLeft ? delay : undefined;
  }

  /** After an unanswered attempt, only a rejection that depends on nothing but the request proves that it had no effect. */
  error(details = this.#last): RequestError {
    const alwaysRejected = details.code === "invalid_argument" || details.code === "unimplemented";
    return this.#maybeDone && !alwaysRejected
      ? new OutcomeUnknownError(details, this.id)
      : new NotDoneError(details, this.id);
  }
}
