/**
 * Saves a state on disk that is about to be reset, for `node/apply/state_reset.ts`. The backup goes to the data
 * directory, which is the only place where a node is known to be allowed to write. It stays until an operator deletes it,
 * unless the reset shows that it is not needed.
 *
 * @module
 */
import { type SavedState, writeDurably } from "../backup/file.ts";
import { idleMachineSnapshot, type TakeSource } from "../backup/sources.ts";
import { crc32 } from "../common/encoding/checksums.ts";
import { openSnapshot } from "../common/encoding/snapshot_header.ts";
import { shellWord } from "../common/errors/advice.ts";
import type { Clock } from "../common/ports/clock.ts";
import type { FileSystem } from "../common/ports/file_system.ts";
import type { Fingerprint, ResetGuard, StateRescue } from "../node/contracts/durable_state.ts";
import { decodePosition } from "../node/apply/position.ts";
import { damagedPrefix, parseRescuedName, rescuedName, rescuingName } from "../storage/file_names.ts";
import type { FileStorage } from "../storage/file_storage.ts";
import { type NodeOptions, type OpenedRaft, realPlatform } from "./open.ts";
import { contactsOf } from "./options.ts";

/** Returns the guard of a node's state. `take` is undefined if the node cannot take a snapshot of it. */
export function resetGuardOf(options: NodeOptions, { storage }: OpenedRaft, take: TakeSource | undefined): ResetGuard {
  return {
    isAlone: Object.keys(contactsOf(options)).length === 0,
    formerIds: storage.meta.meta.origin?.formerIds ?? [],
    rescue: take && stateRescue(options, storage, take),
    async isCutBefore(index): Promise<boolean> {
      const { firstEntry } = storage.meta.meta;
      if (firstEntry?.isRecovery !== true || index < firstEntry.index) return false;
      const { dataDir, platform = realPlatform } = options;
      return (await platform.fileSystem(dataDir).list()).some((name) => name.startsWith(damagedPrefix));
    },
  };
}

function stateRescue(options: NodeOptions, storage: FileStorage, take: TakeSource): StateRescue {
  const { dataDir, clusterName = "balsa", platform = realPlatform } = options;
  return {
    fingerprint: (signal) => fingerprintOf(idleMachineSnapshot(take, null, signal)),
    async isStored({ bytes, checksum }): Promise<boolean> {
      if (storage.newestSnapshot === null) return false;
      const stored = await fingerprintOf(storage.readSnapshot(), bytes);
      return stored.bytes === bytes && stored.checksum === checksum;
    },
    async save(label, bytes, signal): Promise<string> {
      const fileSystem = platform.fileSystem(dataDir);
      const position = bytes && decodePosition(bytes);
      const clusterId = position?.clusterId ?? "";
      const name = rescuedName(label);
      // After a crash in `reset`, the state may be incomplete, and still have its position.
      if (!(await fileSystem.list()).includes(name)) {
        const chunks = idleMachineSnapshot(take, position, signal);
        await writeTemporary(fileSystem, { clusterName, clusterId, chunks }, platform.clock);
        await fileSystem.rename(rescuingName, name);
      }
      await fileSystem.syncDirectory();
      return restoreAdvice(options, label);
    },
    async labels(): Promise<string[]> {
      return (await platform.fileSystem(dataDir).list()).flatMap((name) => parseRescuedName(name) ?? []);
    },
    async discard(label): Promise<void> {
      const fileSystem = platform.fileSystem(dataDir);
      await fileSystem.remove(rescuedName(label));
      await fileSystem.syncDirectory();
    },
  };
}

/** Covers the bytes after the header. Stops once they exceed `maxBytes`, so that a small state is compared quickly. */
async function fingerprintOf(snapshot: AsyncIterable<Uint8Array>, maxBytes = Infinity): Promise<Fingerprint> {
  let bytes = 0;
  let checksum = 0;
  for await (const chunk of (await openSnapshot(snapshot)).chunks) {
    bytes += chunk.length;
    checksum = crc32(chunk, checksum);
    if (bytes > maxBytes) break;
  }
  return { bytes, checksum };
}

async function writeTemporary(fileSystem: FileSystem, state: SavedState, clock: Clock): Promise<void> {
  const file = await fileSystem.open(rescuingName, { create: true });
  let offset = 0;
  const write = async (bytes: Uint8Array): Promise<number> => {
    await file.write(offset, bytes);
    offset += bytes.length;
    return bytes.length;
  };
  try {
    await writeDurably({ write, sync: () => file.sync() }, state, clock).finally(() => file.close());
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
