/**
 * The snapshot in a backup, by the layer that it comes from:
 *
 * | layer | server | after the header (`snapshot_header.ts`) |
 * |---|---|---|
 * | "log" | `RaftServer` | log entries and the program's bytes (`log_backup.ts`); the header says so |
 * | "machine" | `ReplicatedStateMachine` | the machine's bytes |
 * | "service" | a store, `replicate()`, a `Service` | a frame that begins with one of Balsa's magic strings |
 *
 * @module
 */
import { CborError } from "../common/encoding/cbor.ts";
import { CborReader } from "../common/encoding/cbor_reader.ts";
import { endFrame } from "../common/encoding/snapshot_frames.ts";
import { openSnapshot } from "../common/encoding/snapshot_header.ts";
import { StorageError } from "../common/ports/file_system.ts";
import type { FileStorage } from "../storage/file_storage.ts";

/** The layer that can use a backup. */
export type BackupLayer = "log" | "machine" | "service";

const serviceMagics = ["balsa-sessions", "balsa-shards"];
/** A magic string ends within this many bytes. */
const magicBytes = 32;

/** Returns the layer of a snapshot. Reads only its beginning. */
export async function layerOf(snapshot: AsyncIterable<Uint8Array>): Promise<BackupLayer> {
  const { header, chunks } = await openSnapshot(snapshot);
  const start: number[] = [];
  for await (const chunk of chunks) {
    start.push(...chunk.subarray(0, magicBytes));
    if (start.length >= magicBytes) break;
  }
  if (header.isOfLog) return "log";
  try {
    const reader = new CborReader(Uint8Array.from(start.slice(endFrame.length)));
    reader.array();
    return serviceMagics.includes(reader.text()) ? "service" : "machine";
  } catch (error) {
    if (error instanceof CborError) return "machine";
    throw error;
  }
}

/** Throws if the directory was restored from a service's backup. Those of the other layers record their kind. */
export async function refuseServiceBackup(storage: FileStorage, directory: string): Promise<void> {
  const { machineKind, origin } = storage.meta.meta;
  const mayBeRestored = machineKind === undefined && origin !== null && storage.newestSnapshot !== null;
  if (!mayBeRestored || await layerOf(storage.readSnapshot()) !== "service") return;
  throw new StorageError(
    "foreign",
    `Cannot open data directory ${directory} for a custom state machine: it holds the state of a key/value store, a ` +
      "replicate() program or another service. Start the owner, or use another directory.",
  );
}
