// The structured clone format, as bytes. Unlike with `v8.serialize`, each decoded array has a buffer of its own.

import { Deserializer, Serializer } from "node:v8";

export function pack(value: unknown): Buffer {
  const serializer = new Serializer();
  serializer.writeHeader();
  serializer.writeValue(value);
  return serializer.releaseBuffer();
}

export function unpack<T>(bytes: Uint8Array): T {
  const deserializer = new Deserializer(bytes);
  deserializer.readHeader();
  return deserializer.readValue();
}
