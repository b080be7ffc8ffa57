/**
 * State Machine Safety (paper, Figure 3): "if a server has applied a log entry at a given index to its state machine,
 * no other server will ever apply a different log entry for the same index". In addition, no replica applies an entry
 * out of order or twice, and cluster time never decreases from one entry to the next.
 *
 * @module
 */
import type { Invariant } from "./invariant.ts";

export function stateMachineSafety(): Invariant {
  const applied = new Map<number, string>();
  let latest = { index: 0, clusterTimeMs: 0 };
  return {
    name: "state-machine-safety",
    executed({ replica, previousIndex, command, context }) {
      const { index, term, clusterTimeMs } = context;
      if (previousIndex !== null && index <= previousIndex) {
        return `${replica} applies entry ${index} after entry ${previousIndex}`;
      }
      const content = `${term} ${clusterTimeMs} ${JSON.stringify(command)}`;
      const known = applied.get(index);
      if (known === undefined) applied.set(index, content);
      else if (known !== content) {
        return `${replica} applies ${content} at index ${index}, but another replica applied ${known}`;
      }
      if (index <= latest.index) return null;
      if (clusterTimeMs < latest.clusterTimeMs) {
        return `${replica} applies entry ${index} at cluster time ${clusterTimeMs}, ` +
          `but entry ${latest.index} was applied at ${latest.clusterTimeMs}`;
      }
      latest = { index, clusterTimeMs };
      return null;
    },
  };
}
