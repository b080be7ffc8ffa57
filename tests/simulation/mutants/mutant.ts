/**
 * A mutant is a deliberate bug, written as an exact-text patch. Applying it to a copy of the sources shows whether the
 * explorer or the simulation would catch that bug.
 *
 * @module
 */

import type { ScenarioName } from "../../explorer/scenarios.ts";
import type { FocusName } from "../plans/focused_plans.ts";

/** One replacement in one file. */
export interface Edit {
  /** The file's path, relative to the repository root. */
  readonly file: string;
  /** The text to replace. It must occur exactly once in the file. */
  readonly find: string;
  /** The replacement text. */
  readonly replace: string;
}

/** A deliberate bug. */
export interface Mutant extends Edit {
  /** A unique name in kebab case. */
  readonly name: string;
  /** The source of the bug: a section of the paper or thesis, a bug in another system, or the rule that it breaks. */
  readonly origin: string;
  /** The bug's number in `known_bugs.ts`. */
  readonly knownBug?: number;
  /** The consequence of the bug. */
  readonly whyItMatters: string;
  /** Additional edits that the bug needs in order to have an effect. */
  readonly also?: readonly Edit[];
  /** The explorer's scenario that exposes the bug. The simulation follows only if that finds nothing. */
  readonly exploredIn?: ScenarioName;
  /** Why the explorer cannot expose a bug in `raft/core/`. Each such mutant has either this or `exploredIn`. */
  readonly beyondExplorer?: string;
  /**
   * The `--focus` that exposes the bug quickly. A focus restricts a run to one family of faults or to one scenario.
   * Runs with this focus are tried before runs without a focus.
   */
  readonly focus?: FocusName;
  /** The simulation that must catch the bug: "shards" for the sharded store. The default simulates a single cluster. */
  readonly swarm?: "shards";
  /**
   * Names of checks that must each catch the bug when all other checks are disabled. This proves that the check works.
   */
  readonly provokes?: readonly string[];
}

/** All edits of a mutant. */
export function editsOf(mutant: Mutant): readonly Edit[] {
  return [mutant, ...mutant.also ?? []];
}

/** Returns the name of a trial that runs the mutant with all checks, or with just the check `only`. */
export function trialName({ name }: Mutant, only: string | null): string {
  return only === null ? name : `${name} / ${only} alone`;
}

/** Returns the offset of the edit's `find` text. Throws unless it occurs exactly once. */
export function locate(source: string, { file, find }: Edit): number {
  const at = source.indexOf(find);
  if (at < 0) throw new Error(`Cannot patch ${file}: it does not contain ${JSON.stringify(find)}; adapt the mutant`);
  if (source.indexOf(find, at + 1) >= 0) {
    throw new Error(
      `Cannot patch ${file}: it contains ${
        JSON.stringify(find)
      } more than once; add more context to the mutant's find text`,
    );
  }
  return at;
}

/** Returns the source with the edit applied. Throws unless its `find` text occurs exactly once. */
export function patched(source: string, edit: Edit): string {
  const at = locate(source, edit);
  return source.slice(0, at) + edit.replace + source.slice(at + edit.find.length);
}
