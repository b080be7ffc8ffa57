/**
 * Migrates the states that release 0.1 wrote (cluster versions 3 to 6), which do not record the deletion of a top-level
 * field. A field that such a state lacks may be deleted or new. It counts as deleted, unless the program has a `version`.
 *
 * The leader records these deletions in its first changes after the switch. Until then, only the log shows that they are
 * unrecorded: every replica learns it from there, and defers the snapshots that would hide it.
 *
 * @module
 */
import { firstVersions, rulesOf } from "../../legacy/versions.ts";
import type { Program, Stored } from "../program/program.ts";

/** Follows the applied log, to know whether the state may have deletions without a record. */
export class UnrecordedDeletions<State extends object> {
  readonly #program: Program<State>;
  #isOldVersion = false;
  #mayExist = false;

  constructor(program: Program<State>) {
    this.#program = program;
  }

  /** A snapshot has replaced the state. Its cluster version follows. */
  restored(): void {
    this.#mayExist = false;
  }

  /** A configuration was applied. */
  usesVersion(clusterVersion: number): void {
    this.#isOldVersion = !rulesOf(clusterVersion).hasSystemArea;
    if (this.#isOldVersion && this.#program.version === 0) this.#mayExist = true;
  }

  /** A leader's changes were applied. With a system area, they record every absent field. */
  changesApplied(): void {
    if (!this.#isOldVersion) this.#mayExist = false;
  }

  /** Whether the cluster has left the old version, and has yet to record a deletion. */
  areDue(stored: Stored<State>): boolean {
    return this.#mayExist && !this.#isOldVersion && this.#program.absentFields(stored).length > 0;
  }

  /** Returns the fields that must be filled in. */
  newFields(stored: Stored<State>): string[] {
    return this.#mayExist ? [] : this.#program.absentFields(stored);
  }

  /** Reports each field that is about to be recorded as deleted. */
  warn(stored: Stored<State>): void {
    if (!this.#mayExist) return;
    for (const field of this.#program.absentFields(stored)) {
      this.#program.emit(
        "fieldMissing",
        `The stored state lacks the field ${
          JSON.stringify(field)
        } of state(). It is not filled in, because a command ` +
          `may have deleted it before cluster version ${firstVersions.hasSystemArea}. If the field is new, assign it in migrate()`,
      );
    }
  }
}
