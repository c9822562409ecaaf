import { createCipheriv, createDecipheriv, createHmac } from "node:crypto";
import * as check from "./check.js";
import { DecryptionError, InvalidArgumentError } from "./errors.js";
import { readSecret } from "./files.js";

const CIPHER = "aes-256-gcm";
const NONCE_BYTES = 12;
const TAG_BYTES = 16;

/** The tenant and kind of the job that encrypted data belongs to. */
export interface Owner {
  tenant: string;
  kind: string;
}

/** Ciphertext is bound to its purpose and owner, so it cannot be passed off as other data. */
export type Purpose = "payload" | "result" | "error";

function hmac(key: Buffer, ...parts: Uint8Array[]): Buffer {
  return parts.reduce((state, part) => state.update(part), createHmac("sha256", key)).digest();
}

function withLength(text: string): Buffer {
  const bytes = Buffer.alloc(8 + Buffer.byteLength(text));
  bytes.writeUInt32LE(bytes.write(text, 8));
  return bytes;
}

function associatedData(purpose: Purpose, owner: Owner): Buffer {
  return Buffer.concat([purpose, owner.tenant, owner.kind].map(withLength));
}

function decodeKey(id: string, text: unknown): Buffer {
  if (typeof text === "string" && /^[A-Za-z\d+/]{43}=$/.test(text)) return Buffer.from(text, "base64");
  throw new InvalidArgumentError("keyring", `key ${id} is not 32 bytes in base64`);
}

/** Keys that encrypt payloads, results and error texts. `muster keyring create` makes the file. */
export class Keyring {
  readonly #keys = new Map<string, Buffer>();
  readonly #currentKey: Buffer;
  readonly #digestKey: Buffer;
  /** Derived from the current key, so that a retired keyring cannot predict nonces. */
  readonly #nonceKey: Buffer;
  /** The id of the key that encrypts. The other keys only decrypt. */
  readonly current: string;

  private constructor(stored: { current: string; keys: object; digest?: unknown }) {
    for (const [id, key] of Object.entries(stored.keys)) {
      check.matching("keyring", id, /^[\w.-]{1,32}$/, "a key id of 1 to 32 characters of A-Z a-z 0-9 . _ -");
      this.#keys.set(id, decodeKey(id, key));
    }
    this.current = stored.current;
    this.#currentKey =
      this.#keys.get(stored.current) ??
      check.invalid("keyring.current", stored.current, "the id of a key in the keyring");
    this.#nonceKey = hmac(this.#currentKey, Buffer.from("muster nonce key"));
    this.#digestKey = decodeKey("digest", stored.digest);
  }

  /** Reads a keyring file. A file that all users can read is rejected. */
  static read(path: string): Keyring {
    return Keyring.parse(readSecret("keyring", path));
  }

  /** Parses the contents of a keyring file, for example from a secret manager. */
  static parse(text: string): Keyring {
    let stored: { current?: unknown; keys?: unknown; digest?: unknown } | null = null;
    try {
      stored = JSON.parse(text.trim());
    } catch {
      // The parser's message may quote a key, so it is not passed on.
    }
    if (typeof stored?.current !== "string" || typeof stored.keys !== "object" || stored.keys === null) {
      throw new InvalidArgumentError("keyring", 'expected a JSON object with "current", "keys" and "digest"');
    }
    return new Keyring({ current: stored.current, keys: stored.keys, digest: stored.digest });
  }

  /**
   * Encrypts deterministically: equal plaintexts have equal ciphertexts only if `distinction` is equal too.
   * @internal
   */
  seal(purpose: Purpose, owner: Owner, distinction: string, plain: Uint8Array): { bytes: Buffer; digest: bigint } {
    const bound = associatedData(purpose, owner);
    const mac = hmac(this.#digestKey, bound, withLength(distinction), plain);
    const nonce = hmac(this.#nonceKey, mac).subarray(0, NONCE_BYTES);
    const cipher = createCipheriv(CIPHER, this.#currentKey, nonce).setAAD(bound);
    return {
      bytes: Buffer.concat([nonce, cipher.update(plain), cipher.final(), cipher.getAuthTag()]),
      digest: mac.readBigUInt64LE(NONCE_BYTES) || 1n,
    };
  }

  /** @internal */
  digest(plain: Uint8Array): Buffer {
    return hmac(this.#digestKey, plain);
  }

  /** @internal */
  open(purpose: Purpose, owner: Owner, keyId: string, sealed: Uint8Array): Buffer {
    const key = this.#keys.get(keyId);
    if (!key) throw new DecryptionError(`The data is encrypted with key ${keyId}, which is not in the keyring`);
    try {
      const decipher = createDecipheriv(CIPHER, key, sealed.subarray(0, NONCE_BYTES), { authTagLength: TAG_BYTES });
      decipher.setAAD(associatedData(purpose, owner)).setAuthTag(sealed.subarray(-TAG_BYTES));
      return Buffer.concat([decipher.update(sealed.subarray(NONCE_BYTES, -TAG_BYTES)), decipher.final()]);
    } catch {
      throw new DecryptionError(
        `Key ${keyId} does not decrypt the data: it was altered, or belongs to another keyring, tenant or kind`,
      );
    }
  }
}
