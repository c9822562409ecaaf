import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { createSecureContext, rootCertificates, type SecureContext } from "node:tls";
import * as check from "../core/check.js";
import { InvalidArgumentError } from "../core/errors.js";
import { readSecret, readText } from "../core/files.js";
import { now, SECOND } from "../core/time.js";

/** Certificates and keys in PEM format. */
export interface TlsOptions {
  /** Certificate authorities to trust in addition to those of Node.js. Default: the file named by `MUSTER_CA`. */
  ca?: string | Uint8Array;
  /** The client certificate, for clusters that require one. */
  cert?: string | Uint8Array;
  /** The private key of `cert`. */
  key?: string | Uint8Array;
}

export interface ConnectionOptions {
  /** One or more nodes. Default: `MUSTER_ADDRESS` (comma-separated), or `http://127.0.0.1:7001`. */
  address?: string | readonly string[];
  /** Ignore the addresses that the cluster advertises, for example behind a load balancer. */
  onlyGivenAddresses?: boolean;
  /** An API key or token. Default: `MUSTER_KEY`. */
  key?: string;
  /** A file that holds the API key or token. It is reread at most every 5 seconds, so it can be replaced. */
  keyFile?: string;
  tls?: TlsOptions;
  /** The time limit of a request, including its retries. Default: 30 s. */
  timeout?: check.Duration;
}

/** Validated connection options, in a form that can be sent to another thread. */
export interface Settings {
  addresses: string[];
  onlyGivenAddresses: boolean;
  key: string | undefined;
  /** The source of `key`, and when to read it again. */
  keyFile: { path: string; rereadAt: number } | undefined;
  tls: { ca?: string; cert?: string; key?: string } | undefined;
  /** The source of `tls.ca`, if it is a file. */
  caFile: string | undefined;
  timeout: number;
}

const KEY_REREAD_INTERVAL = 5 * SECOND;

export const CONNECTION_OPTIONS = ["address", "onlyGivenAddresses", "key", "keyFile", "tls", "timeout"];

/** An environment variable. An empty one counts as unset. */
export function environment(name: string): string | undefined {
  return process.env[name]?.trim() || undefined;
}

/** The origin of a node's address, or `undefined` if a client cannot connect to it. */
export function parseAddress(address: string): string | undefined {
  const full = address.includes("://") ? address.trim() : `http://${address.trim()}`;
  if (!URL.canParse(full)) return undefined;
  const url = new URL(full);
  const connectable = url.port !== "0" && !["0.0.0.0", "[::]"].includes(url.hostname);
  return /^https?:$/.test(url.protocol) && url.href === `${url.origin}/` && connectable ? url.origin : undefined;
}

/** Whether traffic to this address leaves the machine unencrypted. */
export function isExposed(address: string): boolean {
  const { protocol, hostname } = new URL(address);
  return protocol === "http:" && !/^(localhost|127(\.\d+){3}|\[::1\])$/.test(hostname);
}

/** Tokens are short-lived, so a long-running client must notice when its key file is replaced. */
function rereadKey(settings: Settings): void {
  if (!settings.keyFile || now() < settings.keyFile.rereadAt) return;
  settings.keyFile.rereadAt = now() + KEY_REREAD_INTERVAL;
  try {
    settings.key = resolveKey({ keyFile: settings.keyFile.path });
  } catch {
    // The file may be in the middle of being replaced. The previous key remains in use.
  }
}

export function headers(settings: Settings, tenant: string | undefined): Record<string, string> {
  rereadKey(settings);
  return {
    ...(settings.key !== undefined && { authorization: `Bearer ${settings.key}` }),
    ...(tenant !== undefined && { "muster-tenant": tenant }),
  };
}

function pem(field: string, value: string | Uint8Array): string {
  const text = value instanceof Uint8Array ? new TextDecoder().decode(value) : value;
  if (typeof text === "string" && text.includes("-----BEGIN ")) return text;
  throw new InvalidArgumentError(field, "expected the contents of a PEM file");
}

/** Node.js does not use its default authorities when it is given others, so they are added explicitly. */
function withDefaultAuthorities(ca: string): string {
  const extraFile = environment("NODE_EXTRA_CA_CERTS");
  const extra = extraFile && existsSync(extraFile) ? [readText("NODE_EXTRA_CA_CERTS", extraFile)] : [];
  return [ca, ...rootCertificates, ...extra].join("\n");
}

/** The file of authorities is read again, so that the CA can be replaced. */
function currentTls({ tls, caFile }: Settings): Settings["tls"] {
  if (!tls || !caFile) return tls;
  try {
    tls.ca = withDefaultAuthorities(pem("MUSTER_CA", readText("MUSTER_CA", caFile)));
  } catch {
    // The file may be in the middle of being replaced. The previous authorities remain in use.
  }
  return tls;
}

const secureContexts = new WeakMap<Settings, { ca: string | undefined; context: SecureContext }>();

/**
 * The TLS context for a new connection. Parsing the default authorities blocks the thread, so a context is reused until
 * the CA changes. The client certificate and its key never change.
 */
export function secureContext(settings: Settings): SecureContext | undefined {
  const tls = currentTls(settings);
  if (!tls) return undefined;
  let cached = secureContexts.get(settings);
  if (!cached || cached.ca !== tls.ca) {
    cached = { ca: tls.ca, context: createSecureContext(tls) };
    secureContexts.set(settings, cached);
  }
  return cached.context;
}

function resolveTls(options: TlsOptions): Settings["tls"] {
  check.options("tls", options, ["ca", "cert", "key"]);
  const caFile = environment("MUSTER_CA");
  const ca = check.optional(pem, "tls.ca", options.ca) ?? (caFile && pem("MUSTER_CA", readText("MUSTER_CA", caFile)));
  const cert = check.optional(pem, "tls.cert", options.cert);
  const key = check.optional(pem, "tls.key", options.key);
  if (!cert !== !key) throw new InvalidArgumentError("tls", "cert and key must be given together");
  return ca || cert ? { ca: ca && withDefaultAuthorities(ca), cert, key } : undefined;
}

function resolveKey({ key, keyFile }: ConnectionOptions): string | undefined {
  if (key !== undefined && keyFile !== undefined)
    throw new InvalidArgumentError("key", "cannot be combined with keyFile");
  const value = key ?? check.optional(readSecret, "keyFile", keyFile) ?? environment("MUSTER_KEY");
  if (value === undefined) return undefined;
  if (typeof value === "string" && /^[!-~]+$/.test(value.trim())) return value.trim();
  throw new InvalidArgumentError("key", "expected a non-empty string of visible ASCII characters");
}

export function resolveSettings(options: ConnectionOptions): Settings {
  const given = options.address ?? environment("MUSTER_ADDRESS") ?? "http://127.0.0.1:7001";
  const addresses = check
    .list("address", typeof given === "string" ? given.split(",") : given, 100, 1)
    .map(
      (address) =>
        parseAddress(check.text("address", address, 2048)) ??
        check.invalid("address", address, "an address such as http://127.0.0.1:7001"),
    );
  const key = resolveKey(options);
  const exposed = key !== undefined && addresses.find(isExposed);
  if (exposed)
    throw new InvalidArgumentError("address", `${exposed} would receive the API key unencrypted; use https://`);
  const caFile = options.tls?.ca === undefined ? environment("MUSTER_CA") : undefined;
  return {
    addresses,
    key,
    keyFile:
      options.keyFile === undefined ? undefined : { path: options.keyFile, rereadAt: now() + KEY_REREAD_INTERVAL },
    onlyGivenAddresses: check.boolean("onlyGivenAddresses", options.onlyGivenAddresses ?? false),
    tls: resolveTls(options.tls ?? {}),
    caFile: caFile && resolve(caFile),
    timeout: check.milliseconds("timeout", options.timeout ?? "30s", 1, check.TIMER_MAX),
  };
}
