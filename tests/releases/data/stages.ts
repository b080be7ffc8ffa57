/**
 * What the writers of an archive share. They store each kind of data in two *stages*: once so that a snapshot covers
 * it, and once so that it is only in the log. A later release decodes the two with different code.
 *
 * @module
 */
import type { Platform, ServiceStatus } from "../../../raft/mod.ts";
import { until } from "../../support/until.ts";

/** The modules of the release that writes an archive. */
export interface Checkout {
  readonly balsa: typeof import("../../../mod.ts");
  readonly raft: typeof import("../../../raft/mod.ts");
}

/** The stages, in the order in which they are written. */
export const stages = ["snapshot", "log"] as const;

/** One of {@link stages}. */
export type Stage = typeof stages[number];

/** Returns an address as it appears in the stored data. */
export const address = (n: number): string => `127.0.0.1:${24900 + n}`;

/** The options that identify the only node of a cluster. */
export interface SoleNode {
  readonly id: string;
  readonly listen: string;
  readonly peers: Record<string, string>;
}

/** Returns the options of a cluster's only node, which listens on {@link address} `n`. */
export function soleNode(id: string, n: number): SoleNode {
  return { id, listen: address(n), peers: { [id]: address(n) } };
}

/** Returns the options for a node that writes a stage. It takes snapshots often in the first, and never in the second. */
export function stageOptions(stage: Stage, platform: Platform): {
  readonly platform: Platform;
  readonly maxRaftState: number;
  readonly onEvent: () => void;
} {
  return { platform, maxRaftState: stage === "snapshot" ? 4_000 : -1, onEvent() {} };
}

/** Repeats `write` until a snapshot covers everything that the node has applied so far. */
export async function coverBySnapshot(
  node: { status(): Pick<ServiceStatus, "lastApplied" | "snapshotIndex"> },
  write: () => Promise<unknown>,
): Promise<void> {
  const { lastApplied } = node.status();
  await until("a snapshot", async () => {
    await write();
    return node.status().snapshotIndex >= lastApplied;
  });
}
