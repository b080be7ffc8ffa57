/**
 * Converts input files in UTF-16 to UTF-8. UTF-16 is detected by its byte order mark (BOM), or by the zero bytes in its
 * first characters (RFC 4627, section 3).
 *
 * @module
 */
import { TextError } from "../../raft/common/encoding/text.ts";

/** Number of bytes needed to detect the encoding. */
const headBytes = 4;

/** Returns the encoding of a file with these first bytes. Throws {@link TextError} for UTF-32. */
export function encodingOf([a, b, c, d]: Uint8Array): "utf-8" | "utf-16le" | "utf-16be" {
  if ((a === 0xff && b === 0xfe && c === 0 && d === 0) || (a === 0 && b === 0 && c === 0xfe && d === 0xff)) {
    throw new TextError("it is UTF-32; save it as UTF-8");
  }
  if (a === 0xff && b === 0xfe) return "utf-16le";
  if (a === 0xfe && b === 0xff) return "utf-16be";
  // Without a BOM, UTF-16 is recognized if the first two characters are below U+0100.
  if (a && b === 0 && c && d === 0) return "utf-16le";
  if (a === 0 && b && c === 0 && d) return "utf-16be";
  return "utf-8";
}

/** Yields the blocks of a whole file as UTF-8. */
export async function* utf8Blocks(blocks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let head: Uint8Array | null = new Uint8Array();
  let decoder: TextDecoder | null = null;
  const encoder = new TextEncoder();
  const convert = (bytes: Uint8Array, stream: boolean): Uint8Array =>
    decoder === null ? bytes : encoder.encode(decoder.decode(bytes, { stream }));
  const begin = (bytes: Uint8Array): Uint8Array => {
    const encoding = encodingOf(bytes);
    head = null;
    if (encoding !== "utf-8") decoder = new TextDecoder(encoding, { ignoreBOM: true });
    return convert(bytes, true);
  };
  for await (const block of blocks) {
    if (head === null) {
      yield convert(block, true);
      continue;
    }
    const first: Uint8Array = head.length === 0 ? block : new Uint8Array([...head, ...block]);
    if (first.length < headBytes) head = first.slice();
    else yield begin(first);
  }
  if (head !== null) yield begin(head);
  yield convert(new Uint8Array(), false);
}
