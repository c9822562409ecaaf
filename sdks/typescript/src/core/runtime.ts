/**
 * Whether this is workerd, the runtime of Cloudflare Workers. There, timers, connections and abort signals belong to
 * the incoming request that created them and end with it, so the calls of a client must share none of them.
 */
export const IS_WORKERD: boolean =
  (globalThis as { navigator?: { userAgent?: string } }).navigator?.userAgent === "Cloudflare-Workers";
