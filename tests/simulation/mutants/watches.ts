/**
 * Bugs in watches: which changes are reported, from which position, and how gaps in the history are detected.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const history = "kv/state/watches.ts";

export const watchMutants: readonly Mutant[] = [
  {
    name: "watch-skips-an-entry",
    origin: "a watch resumes exactly after the last entry that it reported",
    file: history,
    find: "index: Math.max(from.index, this.#index + 1), offset: 0, isAll: true };",
    replace: "index: Math.max(from.index, this.#index + 2), offset: 0, isAll: true };",
    whyItMatters: "a watch silently skips a change",
    focus: "features",
    provokes: ["watch"],
  },
  {
    name: "history-survives-a-restore",
    origin: "a node that has restored a snapshot has no history from before the snapshot",
    file: history,
    find: "    this.#index = this.#floor = index;\n",
    replace: "    this.#index = index;\n",
    whyItMatters: "a watch silently misses the changes made while the node was offline",
  },
  {
    name: "watch-asks-from-the-last-entry",
    origin: "each change is reported once",
    file: "kv/client/watch.ts",
    find: "    this.#position = { index: nextIndex, offset };\n",
    replace: "    this.#position = { index: Math.max(1, nextIndex - 1), offset };\n",
    whyItMatters: "a change is reported twice",
    focus: "features",
  },
];
