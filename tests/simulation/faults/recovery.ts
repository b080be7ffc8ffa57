/**
 * The interface that an injected fault uses to schedule its own repair, such as restarting a crashed node.
 *
 * @module
 */
import type { NodeId } from "../../../raft/core/types.ts";
import type { CrashPolicy } from "../../../raft/testing/mod.ts";

export interface Recovery {
  /** Runs the callback after a random delay, unless the cluster was healed in the meantime. */
  later(minMs: number, maxMs: number, callback: () => void): void;
  /** Cuts a node's power and restores it later. `disk` says which unsynced data survives, and is random by default. */
  cutPower(id: NodeId, disk?: CrashPolicy): void;
}
