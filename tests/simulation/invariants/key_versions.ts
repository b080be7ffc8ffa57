/**
 * No key has the same version twice, even if it was deleted in between.
 *
 * @module
 */
import type { Operation } from "../../../kv/operations/mod.ts";
import type { Execution, Invariant } from "./invariant.ts";

/** Returns the key whose new version is the operation's result, or null if the result is not a version. */
function versionedKeyOf(operation: Operation): string | null {
  switch (operation.kind) {
    case "put":
    case "append":
    case "putIfVersion":
    case "putWithLease":
      return operation.key;
    case "rename":
      return operation.to === operation.key ? null : operation.to;
    default:
      return null;
  }
}

export function keyVersions(): Invariant {
  /** The highest version that each key has had. */
  const highest = new Map<string, number>();
  /**
   * The writes executed so far, as `session.serial`. A duplicate of such a write returns the original version again,
   * which is not a violation.
   */
  const done = new Set<string>();
  let lastIndex = 0;
  return {
    name: "key-versions",
    executed({ replica, command, result, context: { index } }: Execution) {
      // All replicas execute the same commands, so each index is checked only on the replica that executes it first.
      if (index <= lastIndex || (command.kind !== "batch" && command.kind !== "plain")) return null;
      lastIndex = index;
      if (result.kind !== "results") return null;
      for (const [at, operation] of command.commands.entries()) {
        if (operation === null) continue;
        const [key, version] = [versionedKeyOf(operation), result.results[at]];
        const write = command.kind === "batch" ? `${command.session}.${command.firstSerial + at}` : "";
        const isRepeated = done.has(write);
        if (write !== "") done.add(write);
        if (key === null || typeof version !== "number" || isRepeated) continue;
        const before = highest.get(key) ?? 0;
        if (version <= before) {
          return `${replica} gives ${key} version ${version} at index ${index}, but the key already had version ${before}`;
        }
        highest.set(key, version);
      }
      return null;
    },
  };
}
