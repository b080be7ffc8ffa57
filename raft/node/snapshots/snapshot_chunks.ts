/**
 * Guards the chunks of a snapshot on their way between a program and the node's storage.
 *
 * @module
 */
import { CborWriter } from "../../common/encoding/cbor_writer.ts";
import { describeType } from "../../common/encoding/fields.ts";
import { messageOf } from "../../common/errors/errors.ts";
import type { LogIndex } from "../../core/types.ts";
import { AbandonedSnapshotError } from "./snapshot_exchange.ts";

/** The bytes of a snapshot, in chunks. */
export type Chunks = Iterable<Uint8Array> | AsyncIterable<Uint8Array>;

/**
 * Yields copies of a program's chunks for the snapshot at `index`, and checks that they are bytes. Each copy is valid
 * until the next one. When `stopped` is aborted, it throws at once, so that a stalled source does not keep the node from
 * closing.
 */
export async function* chunksToSave(index: LogIndex, source: Chunks, stopped: AbortSignal): AsyncGenerator<Uint8Array> {
  const chunks = checkedCopies(index, source);
  let interrupt = (): void => {};
  const onAbort = (): void => interrupt();
  stopped.addEventListener("abort", onAbort);
  try {
    while (!stopped.aborted) {
      const next = await new Promise<IteratorResult<Uint8Array> | null>((resolve, reject) => {
        interrupt = () => resolve(null);
        chunks.next().then(resolve, reject);
      });
      if (next?.done === true) return;
      if (next !== null) yield next.value;
    }
    throw new Error("Cannot finish the snapshot: the node has stopped");
  } finally {
    stopped.removeEventListener("abort", onAbort);
    chunks.return(null).catch(() => {});
  }
}

/** Yields the chunks of a stored snapshot, and throws at the next one once `isStopped` returns true. */
export async function* chunksToRestore(source: Chunks, isStopped: () => boolean): AsyncGenerator<Uint8Array> {
  for await (const chunk of source) {
    if (isStopped()) throw new Error("Cannot read the snapshot: the node has stopped");
    yield chunk;
  }
}

async function* checkedCopies(index: LogIndex, chunks: Chunks): AsyncGenerator<Uint8Array> {
  const copy = new CborWriter();
  try {
    for await (const chunk of chunks) {
      const hasByteElements: boolean = ArrayBuffer.isView(chunk) && chunk.BYTES_PER_ELEMENT === 1;
      if (!hasByteElements) throw abandoned(index, `a chunk is not a Uint8Array, but ${describeType(chunk)}`);
      // Storage takes a chunk in several writes, and the program runs between them.
      copy.reset();
      copy.raw(chunk);
      yield copy.view();
    }
  } catch (cause) {
    throw cause instanceof AbandonedSnapshotError ? cause : abandoned(index, messageOf(cause), { cause });
  }
}

function abandoned(index: LogIndex, problem: string, options?: ErrorOptions): AbandonedSnapshotError {
  const message = `Cannot save the snapshot at index ${index}: ${problem}. The log is unchanged`;
  return new AbandonedSnapshotError(message, options);
}
