/**
 * Gives simulated machines the data directories of an old cluster version, for the tests of migrations. `record.ts`
 * says what each recording holds.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { brotliDecompressSync } from "node:zlib";
import { readMeta, writeMeta } from "../../../raft/storage/meta.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import recordings from "./disks.json" with { type: "json" };

/** A stopped cluster. `disks.json` has it as JSON, compressed with Brotli, in base64. */
export interface Recording {
  /** The virtual time at which it stopped, in milliseconds. */
  readonly stoppedMs: number;
  /** The files in base64, by machine and name. */
  readonly disks: Readonly<Record<string, Readonly<Record<string, string>>>>;
}

/** Writes a recording to the disks of its machines, which must be stopped. Waits until the time at which it ended. */
export async function restoreOldDisks(simulation: Simulation, name: string, dataDir = "/data"): Promise<void> {
  const packed = (recordings as Record<string, string>)[name];
  if (packed === undefined) throw new Error(`Cannot restore "${name}": add it to tests/releases/old_disks/record.ts`);
  const { stoppedMs, disks }: Recording = JSON.parse(brotliDecompressSync(Buffer.from(packed, "base64")).toString());
  for (const [machine, files] of Object.entries(disks)) {
    const process = simulation.process(machine);
    const image = Object.entries(files).map(([file, text]) =>
      [file, new Uint8Array(Buffer.from(text, "base64"))] as const
    );
    process.disk.restore(dataDir, new Map(image));
    // A node refuses a directory whose files have another identity than its metadata names.
    const fileSystem = process.start().fileSystem(dataDir);
    await writeMeta(fileSystem, (await readMeta(fileSystem)).meta);
    process.kill();
  }
  await simulation.sleep(Math.max(0, stoppedMs - simulation.nowMs));
}
