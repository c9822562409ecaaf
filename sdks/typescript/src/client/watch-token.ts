import * as check from "../core/check.js";
import { DAY, SECOND } from "../core/time.js";
import { WatchTokenService } from "../gen/muster/v1/watch_pb.js";
import type { Scope } from "./scope.js";

export interface WatchTokenOptions {
  /** How long the token is valid, from 1 second to 24 hours. Default: 15 minutes. */
  ttl?: check.Duration;
  /** Whether the token can also cancel its target. Default: false. */
  allowCancel?: boolean;
}

/** A credential with which a browser can watch one job, batch or workflow. It cannot be revoked. */
export interface WatchToken {
  token: string;
  expiresAt: Date;
}

export async function createWatchToken(
  scope: Scope,
  target: { jobId: string } | { batchId: string } | { workflowId: string },
  options: WatchTokenOptions,
): Promise<WatchToken> {
  check.options("options", options, ["ttl", "allowCancel"]);
  const { token = "", expiresAt = "" } = await scope.call(WatchTokenService.method.createWatchToken, {
    ...target,
    ttl: check.optional(check.duration, "ttl", options.ttl, SECOND, DAY),
    allowCancel: check.optional(check.boolean, "allowCancel", options.allowCancel),
  });
  return { token, expiresAt: new Date(expiresAt) };
}
