/**
 * Three kinds of large state: the store, the table of Deno KV, and a `ReplicatedMap`.
 *
 * @module
 */
import { connect } from "../../../mod.ts";
import { nodeFlags } from "../../../shell/process/node_settings.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import type { MapApp } from "./map_node.ts";

/** An empty table on three nodes. */
export interface GrowingTable {
  readonly name: string;
  readonly nodes: ProcessCluster;
  /** Sets all `keys` to the record, at once. */
  put(keys: string[]): Promise<unknown>;
}

/** Starts a table, which lives as long as `stack`. */
export type StartTable = (stack: AsyncDisposableStack, record: string) => GrowingTable;

export function storeTable(stack: AsyncDisposableStack, record: string): GrowingTable {
  const nodes = stack.use(ProcessCluster.start());
  const clerk = stack.use(nodes.client());
  return { name: "Store", nodes, put: (keys) => Promise.all(keys.map((key) => clerk.put(key, record))) };
}

/** Writes as the gateway does, whose HTTP requests would otherwise limit the rate. */
export function denoKvTable(stack: AsyncDisposableStack, record: string): GrowingTable {
  const nodes = stack.use(ProcessCluster.start());
  const clerk = stack.use(nodes.client());
  const value = { data: new TextEncoder().encode(record), encoding: "bytes", expiresAtMs: 0 } as const;
  return { name: "Deno KV", nodes, put: (keys) => clerk.putOpenKvEntries(keys.map((key) => ({ key, ...value }))) };
}

export function replicatedMap(stack: AsyncDisposableStack, record: string): GrowingTable {
  const program = ["run", "-A", "--no-config", ...nodeFlags(), import.meta.resolve("./map_node.ts")];
  const nodes = stack.use(ProcessCluster.start({ commandLine: (settings) => [...program, JSON.stringify(settings)] }));
  const app = stack.use(connect<MapApp>(nodes.addresses, { timeoutMs: 180_000 }));
  return { name: "ReplicatedMap", nodes, put: (keys) => app.call.put({ keys, record }) };
}
