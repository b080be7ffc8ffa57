/**
 * What happens to a data directory, by disaster or by a command. A command may refuse; the sequence then goes on.
 *
 * @module
 */
import type { Platform } from "../../../raft/mod.ts";
import { restoreBackup } from "../../../raft/rsm/admin/backup.ts";
import { adoptDataDirectory, salvageDataDirectory } from "../../../raft/rsm/admin/disk.ts";
import type { Deployment } from "./deployment.ts";
import { importState } from "./layers.ts";
import { dataDir, type Machine, type Settings, textOf } from "./machine.ts";
import type { Change } from "./sequences.ts";
import { wordPattern } from "./writes.ts";
import { flipBit } from "../../support/simulated_disks.ts";

/** No node ever runs here. */
const unusedAddress = "127.0.0.1:7011";

/** Applies a change to one stopped node. `id` is the name for a restore; without one, the machine is only emptied. */
export async function applyChange(
  deployment: Deployment,
  change: Change,
  machine: Machine,
  id: string | undefined,
): Promise<unknown> {
  const { writes, oldCopies } = deployment;
  switch (change) {
    case "lose":
      machine.resetSettings();
      return writes.excuse(() => machine.replaceDirectory());
    case "damage":
      return writes.excuse(() => damage(machine));
    case "revert":
      machine.resetSettings();
      return writes.excuse(() => machine.replaceDirectory(oldCopies.get(machine)));
    case "restore":
      return id === undefined ? machine.moveAside() : await restore(deployment, machine, id);
    case "import":
      machine.moveAside();
      if (machine.name !== "n1") return;
      return await machine.command((platform) => importState(machine.library, asFirstNode(machine, platform)));
    case "recover":
      return await recover(machine);
    case "adopt":
      // The directory moves to another disk.
      machine.replaceDirectory(machine.image());
      return await adopt(machine);
  }
}

/** `balsa disk recover --accept-loss`. Returns its error message, or "". */
export function recover(machine: Machine): Promise<string> {
  return machine.command((platform) => salvageDataDirectory(dataDir, platform));
}

/** `balsa disk adopt`. Returns its error message, or "". */
export function adopt(machine: Machine): Promise<string> {
  return machine.command((platform) => adoptDataDirectory(dataDir, platform));
}

/** `balsa snapshot restore`, in place of the present directory. Returns its error message, or "". */
export function restore({ backup }: Deployment, machine: Machine, id: string): Promise<string> {
  machine.moveAside();
  const fitsUsualSettings = machine.name === "n1" && id === "n1";
  if (!fitsUsualSettings) machine.overrideSettings(separateSettings(machine, id));
  return machine.command((platform) => {
    const { listen: _listen, ...options } = asFirstNode(machine, platform);
    return restoreBackup(backup, options);
  });
}

/** Returns settings that name no other machine. In place of several `peers`, they have one that does not exist. */
function separateSettings({ settings: { listen, peers = {} } }: Machine, id: string): Settings {
  const others = Object.keys(peers).length > 1 ? { unused: unusedAddress } : {};
  return { id, listen, peers: { [id]: listen, ...others } };
}

/** A node that was told to `--join` has no `peers` any more. */
function asFirstNode({ settings: { id, listen, peers = { [id]: listen } } }: Machine, platform: Platform) {
  return { id, listen, peers, dataDir, platform };
}

/** Flips a bit of a write in the middle of the log or, if the log has none, of the snapshot. */
function damage(machine: Machine): void {
  const files = [...machine.image()].filter(([name]) => !name.startsWith("damaged-"));
  const places = files.flatMap(([name, bytes]) =>
    [...textOf(bytes).matchAll(wordPattern)].map(({ index }) => ({ name, index }))
  );
  const inLog = places.filter(({ name }) => name.startsWith("wal-"));
  const choices = inLog.length > 0 ? inLog : places;
  const place = choices[Math.floor(choices.length / 2)];
  if (place !== undefined) flipBit(machine.process.disk, dataDir, place.name, place.index, 0);
}
