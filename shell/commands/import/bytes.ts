/**
 * Unpacks the input of an import, and refuses binary formats by name.
 *
 * @module
 */
import { CompressionError, compressionOf, decompressed } from "../../../mapreduce/internal.ts";
import { CommandFailed } from "../../common/failure.ts";

/** Known binary formats: their magic bytes, and advice for the user. */
const binaryFormats: readonly (readonly [start: RegExp, what: string])[] = [
  [/^.{4}.lbalsa-backup/s, "it is a backup. To start a new cluster from it, use balsa snapshot restore"],
  [
    /^SQLite format 3\0/,
    "it is an SQLite database, probably from Deno.openKv; docs/deno_kv.md shows how to copy its data",
  ],
  [/^REDIS\d/, "it is a Redis snapshot; docs/backups.md shows how to get its keys as text"],
  [/^.{16}\xed\xda\f\xed/s, 'it is an etcd snapshot; export the keys with: etcdctl get "" --prefix -w json'],
  [/^PK\p{Cc}{2}/u, "it is a ZIP file, probably a spreadsheet; save it as CSV"],
];

/**
 * Yields a file's bytes, decompressed. Throws {@link CommandFailed} for a damaged file or a known binary format.
 * `onCompressed` is called before the first bytes of a compressed file.
 */
export async function* textBytes(
  blocks: AsyncGenerator<Uint8Array>,
  onCompressed: () => void = () => {},
): AsyncGenerator<Uint8Array> {
  const first = await blocks.next();
  if (first.done) return;
  refuseBinary(first.value, "Cannot import this file");
  try {
    if (compressionOf(first.value) !== null) onCompressed();
    let isFirst = true;
    for await (const block of wholeContent(first.value, blocks)) {
      if (isFirst) refuseBinary(block, "Cannot import this compressed file; unpack it first");
      isFirst = false;
      yield block;
    }
  } catch (error) {
    throw error instanceof CompressionError ? new CommandFailed(`Cannot import this file: ${error.message}`) : error;
  }
}

async function* wholeContent(first: Uint8Array, rest: AsyncIterableIterator<Uint8Array>): AsyncGenerator<Uint8Array> {
  const isComplete = yield* decompressed(first, rest);
  if (isComplete) return;
  throw new CommandFailed(
    "Cannot import the rest of this file: other bytes follow its gzip data; replace it with an intact copy",
  );
}

function refuseBinary(firstBlock: Uint8Array, attempt: string): void {
  const start = String.fromCharCode(...firstBlock.subarray(0, 20));
  const known = binaryFormats.find(([pattern]) => pattern.test(start));
  if (known !== undefined) throw new CommandFailed(`${attempt}: ${known[1]}`);
}
