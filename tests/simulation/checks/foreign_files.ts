/**
 * Puts a program's files into every simulated directory, and checks that no node changes them.
 *
 * @module
 */
import type { DiskDirectory } from "../../../raft/testing/disk_directory.ts";
import type { SimulatedProcess, Simulation } from "../../../raft/testing/mod.ts";
import { Violation } from "./violation.ts";

/** Each file contains its name. */
const names = [".gitkeep", "upload-1.tmp", "meta.json", "old-wal-000000000001.log"];

/** Runs `live`. Throws a violation if a file has changed by the end, or by the time that its disk is replaced. */
export async function withForeignFiles(simulation: Simulation, live: () => Promise<void>): Promise<void> {
  const labels = new Map<DiskDirectory, string>();
  const changed: string[] = [];
  const check = (directory: DiskDirectory): void => {
    for (const name of names) {
      const content = new TextDecoder().decode(directory.find(name)?.read(0, Infinity));
      if (content !== name) changed.push(`${labels.get(directory)}/${name}`);
    }
  };
  onEachDirectory(simulation, (directory, label) => {
    if (labels.has(directory)) return;
    labels.set(directory, label);
    addFiles(directory);
    const restore = directory.restore.bind(directory);
    directory.restore = (image, isCopy) => {
      check(directory);
      restore(image, isCopy);
      addFiles(directory);
    };
  });
  await live();
  for (const directory of labels.keys()) check(directory);
  if (changed.length > 0) throw new Violation("foreign-files", `a node has changed or removed ${changed.join(", ")}`);
}

function addFiles(directory: DiskDirectory): void {
  for (const name of names) directory.create(name).replace(new TextEncoder().encode(name));
  const finishSync = directory.beginSync();
  finishSync();
}

/** Calls `onUse` whenever a directory is looked up, on present and future machines. */
function onEachDirectory(simulation: Simulation, onUse: (directory: DiskDirectory, label: string) => void): void {
  const watched = new Set<SimulatedProcess>();
  const watch = (process: SimulatedProcess): SimulatedProcess => {
    if (watched.has(process)) return process;
    watched.add(process);
    const lookUp = process.disk.directory.bind(process.disk);
    process.disk.directory = (name) => {
      const directory = lookUp(name);
      onUse(directory, `${process.name}:${name}`);
      return directory;
    };
    return process;
  };
  simulation.processes.forEach(watch);
  const processOf = simulation.process.bind(simulation);
  simulation.process = (name, profile) => watch(processOf(name, profile));
}
