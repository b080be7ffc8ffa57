/**
 * The file of a durable machine, modelled on a database that commits atomically and does not sync.
 *
 * @module
 */
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import { emptyState, type State } from "./history.ts";

/** What one commit has stored. */
export interface FileContents {
  readonly state: State;
  readonly position: Uint8Array | null;
}

export const emptyFile: FileContents = { state: emptyState, position: null };

export class StateFile {
  contents = emptyFile;
  /** All commits of this file's own node, oldest first. */
  readonly #commits: FileContents[] = [];

  /** The last commit of this file's own node. */
  get lastCommit(): FileContents {
    return this.#commits.at(-1) ?? emptyFile;
  }

  commit(contents: FileContents): void {
    this.contents = contents;
    this.#commits.push(contents);
  }

  /** Loses the last few commits, as a power cut does. */
  loseTail(random: SeededRandom): void {
    this.#commits.splice(-1 - random.integer(10));
    this.contents = this.lastCommit;
  }

  /** Goes back to any earlier commit, as a restored backup does. */
  revert(random: SeededRandom): void {
    this.contents = random.pick([emptyFile, ...this.#commits]);
  }

  /** Leaves `position` beside a wrong state, so that a node that resumes it is noticed. */
  corrupt(position: Uint8Array | null): void {
    this.contents = { state: { ...this.contents.state, hash: -1 }, position };
  }
}
