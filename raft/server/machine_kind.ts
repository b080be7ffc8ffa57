/**
 * Keeps a server from opening the directory of another kind of state machine. One command of another kind in the log
 * would stop the owner at every start.
 *
 * The `meta` file records the kind. But a restored directory has no such record, nor has one that a release before 0.4
 * has created. So this file knows how the snapshots and commands of Balsa's own machines begin, which never changes.
 * The data of a custom machine can look like any of them, so what is recognized here is never stored.
 *
 * @module
 */
import { type Entry, nameOf } from "../core/types.ts";
import { CborError, type CborValue } from "../common/encoding/cbor.ts";
import { CborReader } from "../common/encoding/cbor_reader.ts";
import { ShapeError } from "../common/encoding/fields.ts";
import { FrameReader } from "../common/encoding/snapshot_frames.ts";
import { openSnapshot } from "../common/encoding/snapshot_header.ts";
import { type FileSystem, StorageError } from "../common/ports/file_system.ts";
import { type ReadDirectory, readDirectory } from "../storage/directory.ts";
import type { Meta } from "../storage/meta.ts";

/**
 * A kind of state machine. The shard controller is a store with a reserved cluster name. "log" is a `RaftServer`, whose
 * directory always has the record.
 */
export type MachineKind = "store" | "program" | "group" | "coordinator" | "custom" | "log";

const descriptions: Readonly<Record<string, string>> = {
  store: "a key/value store",
  program: "a replicate() program",
  group: "a shard group",
  coordinator: "a MapReduce coordinator",
  custom: "a custom state machine",
  log: "a RaftServer",
} satisfies Record<MachineKind, string>;

/** Names a kind in a message. A later release may have recorded a kind that this one does not know. */
export function describeKind(kind: string, clusterName: string): string {
  return kind === "store" && clusterName === "shard-controller" ? "a shard controller" : descriptions[kind] ?? kind;
}

/** Returns the `checkKind` option with which a server of this kind opens its directory. */
export function kindCheck(
  fileSystem: FileSystem,
  kind: MachineKind,
  clusterName: string,
): (meta: Meta, content?: ReadDirectory) => Promise<void> {
  return async (meta, content) => {
    const recorded = meta.machineKind;
    // A node has no data until it is in a cluster. And without a record, any data may be that of a custom machine.
    if (meta.clusterId === "" || (kind === "custom" && recorded === undefined)) return;
    let kinds: readonly string[] = [];
    // The data overrides the record, because the wrong kind of server may have joined with an empty directory.
    if (recorded !== kind && recorded !== "custom" && recorded !== "log") {
      kinds = await (content ? kindsOf(content) : readKinds(fileSystem, meta));
    }
    if (recorded !== undefined && (kinds.length === 0 || kinds.includes(recorded))) kinds = [recorded];
    if (kind === "log" && kinds.length === 0) kinds = ["a state machine"];
    const owners = kinds.map((owner) => describeKind(owner, meta.clusterName));
    const wanted = describeKind(kind, clusterName);
    if (owners.length === 0 || owners.includes(wanted)) return;
    throw new StorageError(
      "foreign",
      `Cannot open data directory ${fileSystem.directory} for ${wanted}: it belongs to node ${nameOf(meta.memberId)} ` +
        `of cluster ${meta.clusterName}, which is ${owners.join(" or ")}. Start the owner, or use another directory.`,
    );
  };
}

/** Like {@link kindsOf}. Returns none if the directory is damaged, or a running node changes it meanwhile. */
async function readKinds(fileSystem: FileSystem, meta: Meta): Promise<readonly MachineKind[]> {
  const content = await readDirectory(fileSystem, meta).catch(() => null);
  if (content === null) return [];
  return await kindsOf(content).finally(() => content.found.intact.forEach((file) => file.close()));
}

/** Returns the kinds that can have written the snapshot, or else the first commands; none if there are neither. */
export async function kindsOf(
  { found: { intact: [snapshot] }, state }: ReadDirectory,
): Promise<readonly MachineKind[]> {
  if (snapshot !== undefined) return await kindsOfSnapshot(snapshot.chunks());
  let hasPut = false;
  for (const entry of state.suffix) {
    const kinds = kindsOfEntry(entry);
    if (kinds.length === 1) return kinds;
    hasPut ||= kinds.length > 1;
  }
  // A program would also have logged its initial state.
  return hasPut ? ["store"] : [];
}

/** Returns the kinds that log such an entry; none if all do. See `service/protocol.ts` and `kv/shards/commands.ts`. */
export function kindsOfEntry(entry: Entry): readonly MachineKind[] {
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

const coordinatorCommands = ["submit", "claim", "renew", "complete", "fail", "missing", "gone", "cancel"];

function kindsOfCommand(reader: CborReader): readonly MachineKind[] {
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
async function kindsOfSnapshot(chunks: AsyncIterable<Uint8Array>): Promise<readonly MachineKind[]> {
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
