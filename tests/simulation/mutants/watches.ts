/**
 * Bugs in watches: which changes are reported, from which position, and how gaps in the history are detected.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const history = "kv/state/watches.ts";
const archive = "kv/state/watch_archive.ts";

export const watchMutants: readonly Mutant[] = [
  {
    name: "other-keys-compact-a-watch",
    origin: "a watch of a quiet key must survive a failover",
    file: history,
    find: "[] : this.#archive.read(selection, from);",
    replace: "[] : null;",
    whyItMatters: "after writes to other keys, a watch that keeps up fails when its node dies",
    focus: "operations",
    provokes: ["watch"],
  },
  {
    name: "archive-hides-its-gaps",
    origin: "a node that has discarded a change says so",
    file: archive,
    find: " || generations.some((one) => one.hasGap(selection, from.index))) return null;",
    replace: ") return null;",
    whyItMatters: "a watch that has fallen behind silently skips changes",
    focus: "operations",
  },
  {
    name: "watch-skips-an-entry",
    origin: "a watch resumes exactly after the last entry that it reported",
    file: history,
    find: "index: Math.max(from.index, this.#index + 1),",
    replace: "index: Math.max(from.index, this.#index + 2),",
    whyItMatters: "a watch silently skips a change",
    focus: "features",
    provokes: ["watch"],
  },
  {
    name: "history-survives-a-restore",
    origin: "a node that has restored a snapshot has no history from before the snapshot",
    file: history,
    find: "    this.#archive = new WatchArchive(index);\n",
    replace: "",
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
