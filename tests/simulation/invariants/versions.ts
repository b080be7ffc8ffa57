/**
 * During an upgrade, no replica executes an operation that its node does not support. Unless nodes are downgraded, no
 * node even receives an unsupported cluster version.
 *
 * @module
 */
import { isNewest, releases } from "../upgrades.ts";
import type { Invariant } from "./invariant.ts";

/**
 * `versionOf` returns the version that an incarnation of a node supports, given its label. `allowsDowngrades` is true
 * if nodes may be downgraded.
 */
export function versions(versionOf: (label: string) => number, allowsDowngrades: boolean): Invariant {
  return {
    name: "versions",
    executed({ replica, command, context }) {
      if (versionOf(replica) >= releases.newer || command.kind === "open" || command.kind === "tokens") return null;
      const kind = command.commands.find(isNewest)?.kind;
      return kind === undefined
        ? null
        : `${replica} executes ${kind} at index ${context.index}, but does not support that operation`;
    },
    logChanged({ label }, _removed, added) {
      if (allowsDowngrades) return null;
      const beyond = added.find((entry) =>
        entry.kind === "configuration" && entry.configuration.version > versionOf(label)
      );
      return beyond === undefined ? null : `${label} receives an unsupported cluster version in entry ${beyond.index}`;
    },
  };
}
