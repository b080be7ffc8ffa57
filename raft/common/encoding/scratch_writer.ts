/**
 * Lends out a writer, because allocating one takes longer than encoding a small value.
 *
 * @module
 */
import { CborWriter } from "./cbor_writer.ts";

/** A writer that has grown beyond this is dropped. A string of 1 MiB may reserve three times its length. */
const maxKeptBytes = 4 * 1024 * 1024;

/** Null while it is lent out. */
let idle: CborWriter | null = null;

/**
 * Calls `encode` with an empty writer, which is valid until `encode` returns. Calls may nest, as they do if a getter of
 * a command submits another command.
 */
export function withScratchWriter<Result>(encode: (writer: CborWriter) => Result): Result {
  const writer = idle ?? new CborWriter();
  idle = null;
  try {
    return encode(writer);
  } finally {
    writer.reset();
    if (writer.capacity <= maxKeptBytes) idle = writer;
  }
}
