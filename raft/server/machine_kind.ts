/**
 * Keeps a server from opening the directory of another kind of state machine. One command of another kind in the log
 * would stop the owner at every start.
 *
 * The `meta` file records the kind. Where that record is missing or in doubt, `legacy/machine_kind.ts` reads the data.
 *
 * @module
 */
import { nameOf } from "../core/types.ts";
import { type FileSystem, StorageError } from "../common/ports/file_system.ts";
import { type ReadDirectory, readDirectory } from "../storage/directory.ts";
import type { Meta } from "../storage/meta.ts";
import { kindsOf } from "../legacy/machine_kind.ts";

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
      kinds = await (content ? kindsOf(fileSystem, content) : readKinds(fileSystem, meta));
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
  return await kindsOf(fileSystem, content).finally(() => content.found.intact.forEach((file) => file.close()));
}
