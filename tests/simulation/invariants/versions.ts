/**
 * While a cluster is upgraded no replica executes what its node does not understand; and unless nodes go back to an older release,
 * none is given anything of the kind.
 *
 * @module
 */
import { isNewest, releases } from "../upgrades.ts";
import type { Invariant } from "./invariant.ts";

/** `versionOf` tells what a life of a node understands, by its label; `allowsDowngrades` whether later ones may understand less. */
export function versions(versionOf: (label: string) => number, allowsDowngrades: boolean): Invariant {
  return {
    name: "versions",
    executed({ replica, command, context }) {
      if (versionOf(replica) >= releases.newer || command.kind === "open" || command.kind === "tokens") return null;
      const kind = command.commands.find(isNewest)?.kind;
      return kind === undefined ? null : `${replica} executes ${kind} at ${context.index}, and does not know it`;
    },
    logChanged({ label }, _removed, added) {
      if (allowsDowngrades) return null;
      const beyond = added.find((entry) =>
        entry.kind === "configuration" && entry.configuration.version > versionOf(label)
      );
      return beyond === undefined ? null : `${label} gets a version at ${beyond.index} that it has never understood`;
    },
  };
}
