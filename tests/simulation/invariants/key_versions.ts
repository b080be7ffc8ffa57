/**
 * No key has the same version twice: not even when it was deleted in between. From the entry on that begins with the rule.
 *
 * @module
 */
import type { Operation } from "../../../kv/operations/mod.ts";
import type { Execution, Invariant } from "./invariant.ts";

/** Returns the key that gets the version that an operation returns; null if it returns none. */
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
  /** Writes of sessions that were executed: repeated ones are answered with the first result. */
  const done = new Set<string>();
  let hasBegun = false;
  let lastIndex = 0;
  return {
    name: "key-versions",
    executed({ replica, command, result, context: { index } }: Execution) {
      // The replicas execute the same commands; the first one tells for all.
      if (index <= lastIndex || (command.kind !== "batch" && command.kind !== "plain")) return null;
      lastIndex = index;
      if (result.kind !== "results") return null;
      for (const [at, operation] of command.commands.entries()) {
        if (operation === null) continue;
        hasBegun ||= operation.kind === "keepVersions";
        const [key, version] = [versionedKeyOf(operation), result.results[at]];
        const write = command.kind === "batch" ? `${command.session}.${command.firstSerial + at}` : "";
        const isRepeated = done.has(write);
        if (write !== "") done.add(write);
        if (!hasBegun || key === null || typeof version !== "number" || isRepeated) continue;
        const before = highest.get(key) ?? 0;
        if (version <= before) return `${replica} gives ${key} version ${version} at ${index}; it has had ${before}`;
        highest.set(key, version);
      }
      return null;
    },
  };
}
