/**
 * Recognizes the kind of state machine by its data. This is kept for directories whose `meta` file does not record the
 * kind: those that a release before 0.4 has created, and restored ones.
 *
 * A server must recognize machines that its program has not imported. So this file, as an exception, knows about the
 * layers above Raft: how their released snapshots and commands begin, which never changes. The data of a custom machine
 * can look like any of them, so what is recognized here is never stored.
 *
 * @module
 */
import type { Entry } from "../core/types.ts";
import { CborError, type CborValue } from "../common/encoding/cbor.ts";
import { CborReader } from "../common/encoding/cbor_reader.ts";
import { ShapeError } from "../common/encoding/fields.ts";
import { FrameReader } from "../common/encoding/snapshot_frames.ts";
import { openSnapshot } from "../common/encoding/snapshot_header.ts";
import type { FileSystem } from "../common/ports/file_system.ts";
import type { ReadDirectory } from "../storage/directory.ts";
import { storedEntries } from "../storage/stored_entries.ts";

/** Each `MachineKind` that can lack the record. */
type RecognizedKind = "store" | "program" | "group" | "coordinator" | "custom";

/** Returns the kinds that can have written the snapshot, or else the first commands; none if there are neither. */
export async function kindsOf(
  fileSystem: FileSystem,
  content: ReadDirectory,
): Promise<readonly RecognizedKind[]> {
  const [snapshot] = content.found.intact;
  if (snapshot !== undefined) return await kindsOfSnapshot(snapshot.chunks());
  let hasPut = false;
  for await (const entry of storedEntries(fileSystem, content)) {
    const kinds = kindsOfEntry(entry);
    if (kinds.length === 1) return kinds;
    hasPut ||= kinds.length > 1;
  }
  // A program would also have logged its initial state.
  return hasPut ? ["store"] : [];
}

/** Returns the kinds that log such an entry; none if all do. See `service/protocol.ts` and `kv/shards/commands.ts`. */
export function kindsOfEntry(entry: Entry): readonly RecognizedKind[] {
  if (entry.kind !== "command") return [];
  const reader = new CborReader(entry.data);
  try {
    const fields = reader.array();
    const code = reader.unsigned();
    if (code >= 16) return ["group"];
    if (code >= 5 && code <= 7) return ["program"];
    if (code !== 2 && code !== 3) return [];
    // The commands are the last field.
    for (let field = 2; field < fields; field++) reader.skip();
    for (let left = reader.array(); left > 0; left--) if (!reader.skipNull()) return kindsOfCommand(reader);
    return [];
  } catch (error) {
    if (error instanceof CborError) return ["custom"];
    throw error;
  }
}

/** Frozen: a log without a recorded kind or a snapshot begins with the commands of an old release. */
const coordinatorCommands = ["submit", "claim", "renew", "complete", "fail", "missing", "gone", "cancel"];

function kindsOfCommand(reader: CborReader): readonly RecognizedKind[] {
  if (!reader.isAtArray()) {
    return [coordinatorCommands.includes(Object(reader.value()).kind) ? "coordinator" : "custom"];
  }
  const fields = reader.array();
  const code = reader.unsigned();
  // No operation of the store begins with bytes; see `replicate/program/object_protocol.ts`.
  if (fields > 1 ? reader.isAtBytes() : code === 3) return ["program"];
  if (code !== 1) return ["store"];
  reader.text();
  // A put of bytes is encoded like a call of a program.
  return reader.isAtBytes() ? ["store", "program"] : ["store"];
}

/** Returns the kinds that can have written a snapshot. Reads its sessions, and the first frames of the state. */
export async function kindsOfSnapshot(chunks: AsyncIterable<Uint8Array>): Promise<readonly RecognizedKind[]> {
  const heads: { outer?: CborValue; inner?: CborValue } = {};
  const inner = new FrameReader((item) => {
    heads.inner ??= item;
  });
  const outer = new FrameReader((item) => {
    heads.outer ??= item;
  }, (bytes) => inner.push(bytes));
  const magicOf = (head?: CborValue): CborValue => Array.isArray(head) ? head[0] : null;
  try {
    for await (const chunk of (await openSnapshot(chunks)).chunks) {
      outer.push(chunk);
      if (heads.inner !== undefined || magicOf(heads.outer) === "balsa-shards") break;
    }
  } catch (error) {
    // Not every machine writes frames.
    if (!(error instanceof ShapeError || error instanceof CborError)) throw error;
  }
  if (magicOf(heads.outer) === "balsa-shards") return ["group"];
  if (magicOf(heads.outer) !== "balsa-sessions") return ["custom"];
  if (magicOf(heads.inner) === "balsa-kv") return ["store"];
  const isCoordinator = ["version", "nowMs", "workers", "jobs"].every((name) => name in Object(heads.inner));
  return isCoordinator ? ["coordinator"] : ["program", "custom"];
}
