/**
 * Saves a state on disk that is about to be reset, although the cluster cannot rebuild it. The backup goes to the data
 * directory, which is the only place where a node is known to be allowed to write. The node never deletes it.
 *
 * @module
 */
import { type SavedState, writeBackup } from "../backup/file.ts";
import { idleMachineSnapshot, type TakeSource } from "../backup/layers.ts";
import { crc32 } from "../common/encoding/checksums.ts";
import { shellWord } from "../common/ports/advice.ts";
import type { FileSystem } from "../common/ports/file_system.ts";
import type { RescueState, ResetGuard } from "../node/contracts/durable_state.ts";
import { decodePosition } from "../node/apply/position.ts";
import { damagedPrefix, rescuedName, rescuingName } from "../storage/file_names.ts";
import { type NodeOptions, type OpenedRaft, realPlatform } from "./open.ts";
import { contactsOf } from "./options.ts";
import { isImported } from "./state_import.ts";

/** Returns the guard of a node's state. `take` is undefined if the node cannot take a snapshot of it. */
export function resetGuardOf(options: NodeOptions, { storage }: OpenedRaft, take: TakeSource | undefined): ResetGuard {
  return {
    isAlone: Object.keys(contactsOf(options)).length === 0,
    formerIds: storage.meta.meta.origin?.formerIds ?? [],
    rescue: take && stateRescue(options, take),
    async isCutBefore(index): Promise<boolean> {
      const { firstEntry } = storage.meta.meta;
      if (firstEntry?.isRecovery !== true || index < firstEntry.index) return false;
      const { dataDir, platform = realPlatform } = options;
      return (await platform.fileSystem(dataDir).list()).some((name) => name.startsWith(damagedPrefix));
    },
    async differsFromImport(signal) {
      if (take === undefined || !isImported(storage.meta.meta)) return false;
      // After a crash in `reset`, the state may be unreadable.
      const present = await checksumOf(idleMachineSnapshot(take, null, signal)).catch(() => null);
      return present !== null && present !== await checksumOf(storage.readSnapshot());
    },
  };
}

async function checksumOf(chunks: AsyncIterable<Uint8Array>): Promise<number> {
  let checksum = 0;
  for await (const chunk of chunks) checksum = crc32(chunk, checksum);
  return checksum;
}

function labelOf(bytes: Uint8Array | null): string {
  if (bytes === null) return "after-import";
  const position = decodePosition(bytes);
  return position === null ? `unknown-${crc32(bytes)}` : `${position.clusterId}-${position.index}`;
}

function stateRescue(options: NodeOptions, take: TakeSource): RescueState {
  const { dataDir, clusterName = "balsa", platform = realPlatform } = options;
  return async (bytes, signal) => {
    const fileSystem = platform.fileSystem(dataDir);
    const position = bytes && decodePosition(bytes);
    const clusterId = position?.clusterId ?? "";
    const label = labelOf(bytes);
    const name = rescuedName(label);
    // After a crash in `reset`, the state may be incomplete, and still have its position.
    if (!(await fileSystem.list()).includes(name)) {
      await writeTemporary(fileSystem, { clusterName, clusterId, chunks: idleMachineSnapshot(take, position, signal) });
      await fileSystem.rename(rescuingName, name);
    }
    await fileSystem.syncDirectory();
    return restoreAdvice(options, label);
  };
}

async function writeTemporary(fileSystem: FileSystem, state: SavedState): Promise<void> {
  const file = await fileSystem.open(rescuingName, { create: true });
  let offset = 0;
  const write = async (bytes: Uint8Array): Promise<number> => {
    await file.write(offset, bytes);
    offset += bytes.length;
    return bytes.length;
  };
  try {
    await writeBackup({ write }, state).then(() => file.sync()).finally(() => file.close());
  } catch (error) {
    await fileSystem.remove(rescuingName).catch(() => {});
    throw error;
  }
}

function restoreAdvice(options: NodeOptions, label: string): string {
  const { id, listen, advertise = listen, peers = { [id]: advertise }, clusterName = "balsa" } = options;
  const directory = options.dataDir.replace(/[/\\]+$/, "");
  const aside = `${directory}.old-${label}`;
  const name = rescuedName(label);
  // Only the first node can be restored, so any other starts a cluster of one.
  const isFirst = Object.keys(peers).sort()[0] === id;
  const members = Object.entries(peers).filter(([member]) => isFirst || member === id);
  // The command refuses port 0, and a node never dials its own address.
  const list = members.map(([member, address]) => `${member}=${address.replace(/:0$/, ":7001")}`).join(",");
  const flags = ["--id", id, "--peers", list, "--data", directory, "--cluster", clusterName];
  const move = ["mv", directory, aside].map(shellWord).join(" ");
  const restore = ["balsa", "snapshot", "restore", `${aside}/${name}`, ...flags].map(shellWord).join(" ");
  return `It is saved in ${directory}/${name}; copy that file to a safe place. To return to it, stop all nodes, ` +
    `run \`${move}\` and \`${restore}\`, and let any other nodes join with empty directories`;
}
