// Zstandard. A WebAssembly build compresses and a JavaScript library decompresses. The decoder of node:zlib is not used,
// because in Node.js 26.2 it ignores every frame after the first and accepts truncated data.

import { Decompress } from "fzstd";
import { InvalidArgumentError, messageOf } from "./errors.js";
import { asBuffer } from "./text.js";

export const DECOMPRESSED_BYTES_MAX = 64 << 20;
/** The default limit of the reference decoder. */
const WINDOW_BYTES_MAX = 128 << 20;
/** The decoder moves its whole window after each block, so this bounds the time for one payload. */
const MOVED_BYTES_MAX = 2 ** 36;
const FRAME_MAGIC = 0xfd2fb528;
const SKIPPABLE_MAGIC = 0x184d2a5;
const LEVEL = 3;

let library: Promise<typeof import("@bokuweb/zstd-wasm")> | undefined;

/** A retried enqueue must have the same bytes, and the output of node:zlib differs between runtimes. */
export async function compress(data: Uint8Array): Promise<Uint8Array> {
  library ??= import("@bokuweb/zstd-wasm").then(async (zstd) => {
    await zstd.init();
    return zstd;
  });
  return (await library).compress(data, LEVEL);
}

/** Reads the frame and block headers (RFC 8878), because the decoder allocates any window that a frame declares. */
function checkFrames(data: Buffer): void {
  let moved = 0;
  for (let at = 0; at < data.length;) {
    const magic = data.readUInt32LE(at);
    if (magic >>> 4 === SKIPPABLE_MAGIC) {
      at += 8 + data.readUInt32LE(at + 4);
      continue;
    }
    if (magic !== FRAME_MAGIC) throw new RangeError("it is not Zstandard data");
    const flags = data.readUInt8(at + 4);
    const singleSegment = (flags >> 5) & 1;
    const descriptor = data.readUInt8(at + 5);
    const sizeBytes = flags >> 6 ? 1 << (flags >> 6) : singleSegment;
    at += 6 - singleSegment + ((1 << (flags & 3)) >> 1) + sizeBytes;
    const window = singleSegment
      ? data.subarray(at - sizeBytes, at).reduceRight((size, byte) => size * 256 + byte, 0)
      : 2 ** (7 + (descriptor >> 3)) * (8 + (descriptor & 7));
    if (window > WINDOW_BYTES_MAX)
      throw new RangeError(`it needs a window of ${window} bytes; the limit is ${WINDOW_BYTES_MAX}`);
    for (let last = false; !last; moved += window) {
      const header = data.readUIntLE(at, 3);
      const isRun = (header & 6) === 2;
      last = (header & 1) === 1;
      at += 3 + (isRun ? 1 : header >> 3);
    }
    const checksumBytes = flags & 4;
    at += checksumBytes;
  }
  if (moved > MOVED_BYTES_MAX) throw new RangeError("it has too many blocks for its window size");
}

export function decompress(field: string, data: Uint8Array): Uint8Array {
  const chunks: Uint8Array[] = [];
  let size = 0;
  try {
    checkFrames(asBuffer(data));
    new Decompress((chunk) => {
      size += chunk.length;
      if (size > DECOMPRESSED_BYTES_MAX) throw new RangeError(`it exceeds ${DECOMPRESSED_BYTES_MAX} bytes`);
      chunks.push(chunk);
    }).push(data, true);
  } catch (error) {
    throw new InvalidArgumentError(field, `cannot be decompressed: ${messageOf(error)}`);
  }
  return Buffer.concat(chunks);
}
