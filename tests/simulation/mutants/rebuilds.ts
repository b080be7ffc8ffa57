/**
 * Bugs that carry an identifier from one cluster into another.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const client = "raft/service/client/client.ts";
const origin = "an identifier is valid in only one cluster; etcd-io/etcd#1225";

const mutants: readonly Omit<Mutant, "origin">[] = [
  {
    name: "rebuilt-cluster-counts-from-one",
    file: "raft/service/server/sessions.ts",
    find: "this.skipTo(firstSequence(clusterTimeMs));",
    replace: "this.skipTo(0 * clusterTimeMs);",
    whyItMatters: "a client of an earlier release shares its session and its lock with a new client",
  },
  {
    name: "rebuilt-by-two-equal-restores",
    file: "raft/admin/backup.ts",
    find: "header.clusterTimeMs, nowMs)",
    replace: "header.clusterTimeMs, header.clusterTimeMs)",
    whyItMatters: "two restores of one backup issue the same sessions and fencing tokens",
  },
  {
    name: "rebuilt-by-two-equal-recoveries",
    file: "raft/admin/disk.ts",
    find: "{ isRecovery: true, recoveredAtMs }",
    replace: "{ isRecovery: true }",
    whyItMatters: "two recoveries of one state issue the same sessions and fencing tokens",
  },
  {
    name: "rebuilt-and-session-kept",
    file: client,
    find: "if (!this.#scope.admits(server)) this.#resetSession();",
    replace: "",
    whyItMatters: "two clients share a session, and one gets the other's results, so acknowledged puts are lost",
  },
  {
    name: "rebuilt-and-calls-sent-again",
    file: client,
    find: "(batch.mayHaveRun || batch.isInFlight)",
    replace: "batch.isInFlight",
    whyItMatters: "a call that the former cluster has executed runs again in the new cluster",
  },
  {
    name: "rebuilt-and-lock-renewed",
    file: "kv/client/lock.ts",
    find: "this.#leaseMs, sentAtMs, scope);",
    replace: "this.#leaseMs, sentAtMs);",
    whyItMatters: "two clients renew one lock under the same fencing token",
  },
  {
    name: "rebuilt-and-lease-renewed",
    file: "kv/client/clerk.ts",
    find: "ttlMs, sentAtMs, scope);",
    replace: "ttlMs, sentAtMs);",
    whyItMatters: "a client keeps another client's lease alive, and believes that its own keys exist",
  },
  {
    name: "rebuilt-and-watch-continued",
    file: "kv/client/clerk.ts",
    find: "poller.ask(from, waitMs, signal, scope)",
    replace: "poller.ask(from, waitMs, signal, new ClusterScope())",
    whyItMatters: "a watch waits for a position that the new cluster will not reach, and reports nothing",
  },
  {
    name: "rebuilt-node-is-foreign",
    file: "raft/service/client/connector.ts",
    find: "if (rival.isLarger || ",
    replace: "if (",
    whyItMatters: "a new client reads from, and writes to, a node that was started on another cluster's directory",
  },
];

export const rebuildMutants: readonly Mutant[] = mutants.map((mutant) => ({ ...mutant, origin, focus: "rebuilds" }));
