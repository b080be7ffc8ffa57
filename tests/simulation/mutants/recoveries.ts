/**
 * Bugs in disaster recovery: how a recovered or restored cluster keeps track of the cluster that it replaces, which
 * sequence numbers it issues, and how a lost disk is replaced.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const backup = "raft/admin/backup.ts";
const continued = "raft/members/continued.ts";
const disk = "raft/admin/disk.ts";
const joining = "raft/members/discovery.ts";
const sessions = "raft/service/server/sessions.ts";

const mutants: readonly Mutant[] = [
  {
    name: "former-cluster-forgotten",
    origin: "a recovered directory keeps the ids of its predecessor clusters (specific to Balsa)",
    file: disk,
    find: "origin: originFrom([...meta.meta.origin?.formerIds ?? [], meta.meta.clusterId, meta.meta.successorId]),",
    replace: "origin: originFrom([]),",
    whyItMatters: "old nodes that come back serve their old data beside the new cluster",
    provokes: ["clusters"],
  },
  {
    name: "backup-without-an-origin",
    origin: "a restored backup continues the cluster that it was saved from (specific to Balsa)",
    file: backup,
    find: "origin: originFrom([info.clusterId])",
    replace: "origin: null",
    whyItMatters: "after a restore, forgotten nodes still serve the data that the backup replaced",
  },
  {
    name: "former-node-goes-on",
    origin: "a list of addresses must lead to only one cluster (specific to Balsa)",
    file: joining,
    find: "if (next !== undefined && !this.#hasFoundSuccessor) {",
    replace: "if (next !== undefined && this.#hasFoundSuccessor) {",
    whyItMatters: "a node that has discovered its cluster's successor keeps serving the old cluster",
  },
  {
    name: "recovery-beside-a-living-cluster",
    origin: "a mistaken recovery must wait while a majority is alive (specific to Balsa)",
    file: continued,
    find: "if (formerIds.includes(other)) return hasLeader;",
    replace: "if (formerIds.includes(other)) return false;",
    whyItMatters: "writes that the surviving majority acknowledges are lost needlessly",
  },
  {
    name: "lost-numbers-used-again",
    origin: "thesis 6.3: a session id identifies one client",
    file: sessions,
    find: "    this.skipTo(later);\n",
    replace: "",
    whyItMatters: "after a recovery, a client gets the results of another client's calls",
  },
  {
    name: "saved-numbers-used-again",
    origin: "thesis 6.3: a session id identifies one client",
    file: backup,
    find:
      "  yield* withSequenceGap(machine, (sequence) => sequenceAfterLoss(sequence, header.clusterTimeMs, nowMs));\n",
    replace: "  yield* machine;\n",
    whyItMatters: "after a restore, a client gets the results of another client's calls",
    focus: "rebuilds",
  },
  {
    name: "way-back-not-told",
    origin: "a node's flags are outdated once all other nodes have moved (specific to Balsa)",
    file: joining,
    find: `      if (advice !== "") return advice;\n`,
    replace: "",
    whyItMatters: "a node that lost its disk keeps dialling addresses where no node listens",
  },
  {
    name: "founded-without-the-silent",
    origin: "bootstrap needs the agreement of all nodes, like Consul's -bootstrap-expect",
    file: joining,
    find: "    if (silent.length > 0) {\n      return `${name} waits: bootstrapping a new cluster needs all",
    replace:
      "    if (silent.length > names.length) {\n      return `${name} waits: bootstrapping a new cluster needs all",
    also: [
      {
        file: joining,
        find: "    if (missing !== undefined) {\n      return",
        replace: "    if (missing !== undefined && found.length > 0) {\n      return",
      },
      {
        file: joining,
        find: "    if (names[0] !== name) return",
        replace: "    if (names[0] !== name && found.length > 0) return",
      },
      { file: joining, find: `      if (advice !== "") return advice;\n`, replace: "" },
      {
        file: "raft/members/bootstrap.ts",
        find: `const own = await this.hold({ kind: "hold", draft });`,
        replace: `const own = await file.update(() => ({ draft })).then(() => ({ kind: "done" }));`,
      },
    ],
    whyItMatters: "a node that lost its disk bootstraps an empty cluster beside the running cluster",
    provokes: ["clusters"],
  },
];

/** The disaster recovery scenario exposes all of these mutants. */
export const recoveryMutants: readonly Mutant[] = mutants.map((mutant) => ({ ...mutant, focus: "recoveries" }));
