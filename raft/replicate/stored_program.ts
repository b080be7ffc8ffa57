/**
 * Reads the backup of a program (an application that uses `replicate()`) without needing the program's code.
 *
 * @module
 */
import { withPrototypes } from "./state/copy.ts";
import { ObjectMachine } from "./object_machine.ts";
import { versionCounter } from "./program/program.ts";
import { tables } from "./program/system_area.ts";
import { type Backup, layerOf } from "../rsm/admin/backup.ts";
import { CborError } from "../common/encoding/cbor.ts";
import { ShapeError } from "../common/encoding/fields.ts";
import { openSnapshot } from "../common/encoding/snapshot_header.ts";
import { SpeculativeSessions } from "./speculation/speculative_sessions.ts";

/** The program data in a backup. */
export interface StoredProgram {
  /** The state, as a read returns it. */
  readonly state: unknown;
  /**
   * The state's schema version (the program's `version` option), and the numbers of timers, effects and idempotency
   * keys.
   */
  readonly counts: Readonly<Record<"version" | "timers" | "effects" | "idempotencyKeys", number>>;
}

/**
 * Restores a backup in memory, as a node would. Returns null if the backup does not hold a program's state. No magic
 * number marks a backup as a program's state. So if decoding fails, this function assumes that the backup belongs to
 * another kind of state machine.
 */
export async function programIn({ chunks }: Backup): Promise<StoredProgram | null> {
  if (await layerOf(chunks()) !== "service") return null;
  const machine = new ObjectMachine<object>({}, {});
  try {
    await new SpeculativeSessions(machine).restore((await openSnapshot(chunks())).chunks);
  } catch (error) {
    if (error instanceof ShapeError || error instanceof CborError) return null;
    throw error;
  } finally {
    machine.waiting.close();
  }
  if (!machine.isInitialized) return null;
  const { system } = machine;
  return {
    state: withPrototypes(machine.state.read((state) => state)),
    counts: {
      version: system.number(versionCounter),
      timers: system.count(tables.timers),
      effects: system.count(tables.effects),
      idempotencyKeys: system.count(tables.results),
    },
  };
}
