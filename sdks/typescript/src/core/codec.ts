import type { PayloadJson } from "../gen/muster/v1/jobs_pb.js";
import { DecryptionError, InvalidArgumentError } from "./errors.js";
import { roundBigints } from "./integers.js";
import { decodeJson, decodeJsonOrBytes, encodeJson } from "./json.js";
import type { Keyring, Owner, Purpose } from "./keyring.js";
import { asBuffer, fromBase64, toBase64, truncate, truncateMiddle, utf8 } from "./text.js";
import { compress, decompress, DECOMPRESSED_BYTES_MAX } from "./zstd.js";

const PAYLOAD_PREFIX = "application/vnd.muster.encrypted;key=";
const RESULT_PREFIX = "\0encrypted;key=";
const TEXT_PREFIX = "encrypted;key=";
const PAYLOAD_BYTES_MAX = 16 << 20;
/** The longest error message or log line whose encrypted form fits in the cluster's 4 KiB. */
const ENCRYPTED_TEXT_BYTES_MAX = 2900;
const DETAILS_BYTES_MAX = 16 << 10;
/** The longest stack trace whose encrypted form fits in `DETAILS_BYTES_MAX`. */
const ENCRYPTED_DETAILS_BYTES_MAX = 12_000;

export interface Payload {
  data: Uint8Array;
  contentType: string;
  compressed?: boolean;
}

/** An event's payload is encrypted before the kinds of its jobs are known, so it is bound to the event's name. */
export function eventOwner(tenant: string, event: string): Owner {
  return { tenant, kind: `event:${event}` };
}

/** A signal's payload is encrypted like that of an event with a name that no event can have. */
export function signalOwner(tenant: string, signal: string): Owner {
  return eventOwner(tenant, `signal:${signal}`);
}

function checkSize(field: string, payload: Payload, max: number): Payload {
  if (payload.data.length <= max) return payload;
  const when = payload.compressed ? " after compression" : "";
  throw new InvalidArgumentError(field, `expected at most ${max} bytes${when}, got ${payload.data.length}`);
}

/** A payload that is going to be compressed may be larger. */
export function toPayload(field: string, value: unknown, compressible = false): Payload {
  const payload =
    value instanceof Uint8Array
      ? { data: value, contentType: "application/octet-stream" }
      : { data: encodeJson(field, value), contentType: "application/json" };
  return checkSize(field, payload, compressible ? DECOMPRESSED_BYTES_MAX : PAYLOAD_BYTES_MAX);
}

/** Compresses a payload, unless that would not make it smaller. */
export async function compressPayload(field: string, { data, contentType }: Payload): Promise<Payload> {
  // The caller may reuse its buffer while the library loads.
  const plain = new Uint8Array(data);
  const packed = await compress(plain);
  const compressed = packed.length < plain.length;
  return checkSize(field, { data: compressed ? packed : plain, contentType, compressed }, PAYLOAD_BYTES_MAX);
}

/** The value of a decrypted payload: parsed JSON, or the bytes for any other content type. */
export function fromPayload(field: string, payload: Payload): unknown {
  const data = payload.compressed ? decompress(field, payload.data) : payload.data;
  if (payload.contentType === "") return decodeJsonOrBytes(data);
  return /[/+]json\s*(;|$)/i.test(payload.contentType) ? decodeJson(field, data) : data;
}

/** Encrypts and decrypts job data. Without a keyring it passes unencrypted data through. */
export class Codec {
  constructor(
    readonly keyring: Keyring | undefined,
    readonly roundIntegers = false,
  ) {}

  /** A decoded value as the application receives it. */
  deliver(value: unknown): unknown {
    return this.roundIntegers ? roundBigints(value) : value;
  }

  /** `call` identifies the request, so that the cluster recognises a retry by the digest. */
  sealPayload(owner: Owner, call: string, { data, contentType, compressed }: Payload): PayloadJson {
    const encoding = compressed ? ({ encoding: "ENCODING_ZSTD" } as const) : undefined;
    if (!this.keyring) return { data: toBase64(data), contentType, ...encoding };
    const type = utf8(contentType);
    const { bytes, digest } = this.keyring.seal(
      "payload",
      owner,
      call,
      Buffer.concat([Uint8Array.of(type.length), type, data]),
    );
    return {
      data: toBase64(bytes),
      contentType: PAYLOAD_PREFIX + this.keyring.current,
      digest: String(digest),
      ...encoding,
    };
  }

  /** `event` names the event that created the job, whose payload the job may carry. */
  openPayload(owner: Owner, payload: Payload, event?: string): Payload {
    if (!payload.contentType.startsWith(PAYLOAD_PREFIX)) return payload;
    if (event !== undefined) {
      try {
        return this.openPayload(eventOwner(owner.tenant, event), payload);
      } catch {
        // A redrive may have replaced the event's payload with one of the job's own.
      }
    }
    const plain = this.#open("payload", owner, payload.contentType.slice(PAYLOAD_PREFIX.length), payload.data);
    const start = 1 + (plain[0] ?? 0);
    if (start > plain.length) throw new DecryptionError("The decrypted payload is malformed, so it was altered");
    return { ...payload, contentType: plain.toString("utf8", 1, start), data: plain.subarray(start) };
  }

  /** Encrypts a result, a step's result or a checkpoint. */
  sealResult(owner: Owner, jobId: string, result: Uint8Array): Uint8Array {
    if (!this.keyring || result.length === 0) return result;
    const { bytes } = this.keyring.seal("result", owner, jobId, result);
    return new Uint8Array(Buffer.concat([utf8(`${RESULT_PREFIX}${this.keyring.current}\0`), bytes]));
  }

  openResult(owner: Owner, result: Uint8Array): Uint8Array {
    const bytes = asBuffer(result);
    if (bytes[0] !== 0 || bytes.toString("latin1", 0, RESULT_PREFIX.length) !== RESULT_PREFIX) return result;
    const end = bytes.indexOf(0, 1);
    return end < 0
      ? result
      : this.#open("result", owner, bytes.toString("utf8", RESULT_PREFIX.length, end), bytes.subarray(end + 1));
  }

  /** Equal texts of one tenant and kind have equal ciphertexts, so that dead jobs can still be grouped. */
  sealText(owner: Owner, text: string, maxBytes = ENCRYPTED_TEXT_BYTES_MAX): string {
    if (!this.keyring || text === "") return text;
    const { bytes } = this.keyring.seal("error", owner, "", utf8(truncate(text, maxBytes)));
    return `${TEXT_PREFIX}${this.keyring.current};${toBase64(bytes)}`;
  }

  /** Truncates a stack trace in the middle, then encrypts it. */
  sealDetails(owner: Owner, details: string): string {
    const max = this.keyring ? ENCRYPTED_DETAILS_BYTES_MAX : DETAILS_BYTES_MAX;
    return this.sealText(owner, truncateMiddle(details, max), max);
  }

  /** Text that cannot be decrypted is returned unchanged. */
  openText(owner: Owner, text: string): string {
    if (!text.startsWith(TEXT_PREFIX)) return text;
    const [key = "", content] = text.slice(TEXT_PREFIX.length).split(";");
    try {
      return this.#open("error", owner, key, fromBase64(content)).toString();
    } catch {
      return text;
    }
  }

  #open(purpose: Purpose, owner: Owner, key: string, sealed: Uint8Array): Buffer {
    if (!this.keyring)
      throw new DecryptionError(`The data is encrypted with key ${key}, and this client has no keyring`);
    return this.keyring.open(purpose, owner, key, sealed);
  }
}
