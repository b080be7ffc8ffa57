/**
 * During an upgrade, no replica executes an operation that its node does not support. Unless nodes are downgraded, no
 * node even receives a configuration entry with a cluster version that it does not support.
 *
 * @module
 */
import { isNewest, releases } from "../faults/upgrades.ts";
import type { Invariant } from "./invariant.ts";

/**
 * `versionOf` returns the highest cluster version that a node supports. It takes a `NodeView.label`, which identifies
 * one run of the node's process. `allowsDowngrades` is true if nodes may be downgraded.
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
