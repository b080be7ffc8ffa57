/**
 * Bugs in the detection of diverged replicas.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const check = "raft/node/replica_check.ts";
const driver = "raft/node/state_machine_driver.ts";

export const divergenceMutants: readonly Mutant[] = [
  {
    name: "digests-not-compared",
    origin: "etcd 13766: replicas diverged and nobody noticed for months",
    file: check,
    find: "if (others.length === 0) return void",
    replace: "if (others.length >= 0) return void",
    whyItMatters: "a diverged replica serves data that was never written",
    provokes: ["divergence"],
  },
  {
    name: "minority-thinks-it-is-right",
    origin: "of three replicas, the two that agree outvote the third",
    file: check,
    find: "if (hasMajority(digest)) return this.#agree",
    replace: "if (hasMajority(digest) || others.length > 1) return this.#agree",
    whyItMatters: "the diverged replica keeps running",
    provokes: ["divergence"],
  },
  {
    name: "majority-not-asked",
    origin: "of three replicas, the two that agree outvote the third",
    file: check,
    find: "if (hasMajority(digest)) return this.#agree",
    replace: "if (others.length === 0 && hasMajority(digest)) return this.#agree",
    whyItMatters: "one diverged replica makes the correct replicas stop",
    provokes: ["divergence"],
  },
  {
    name: "diverged-node-goes-on",
    origin: "a replica that knows it has diverged must not serve",
    file: check,
    find: "    this.#node.fail(new DivergenceError(index, verdict, this.#describe(index)));\n",
    replace: "",
    whyItMatters: "the operator is not notified, and clients read data that was never written",
    provokes: ["divergence"],
  },
  {
    name: "state-left-out-of-the-digest",
    origin: "states can differ long before a result shows the difference",
    file: driver,
    find: "    if (machine.digest !== undefined) digest.mix(machine.digest());\n",
    replace: "",
    whyItMatters: "a replica that executed an extra command goes undetected",
    provokes: ["divergence"],
  },
  {
    name: "results-left-out-of-the-digest",
    origin: "the results in the session table are not part of the store's hash",
    file: driver,
    find: "      this.#digest?.mix(machine.digestOfResult?.(result) ?? digestOf(result));\n",
    replace: "",
    whyItMatters: "a replica that returns different results goes undetected",
    provokes: ["divergence"],
  },
  {
    name: "digest-not-in-the-snapshot",
    origin: "the digest must survive a restart",
    file: driver,
    find: "new ReplicaDigest(!hasDigest, replicaDigest)",
    replace: "new ReplicaDigest(!hasDigest)",
    whyItMatters: "a replica that restored a snapshot differs from the others for no reason, and stops",
  },
  {
    name: "digest-kept-over-a-restore",
    origin: "the digest must describe the current state",
    file: driver,
    find: "    this.#restoreDigest(header);\n",
    replace: "",
    whyItMatters: "a replica that was brought up to date by a snapshot stops for no reason",
  },
  {
    name: "values-not-looked-at",
    origin: "an incrementally updated hash does not detect memory corruption",
    file: "kv/machine/machine.ts",
    find: "    store.scrub(thresholds.keys, thresholds.bytes);\n",
    replace: "",
    whyItMatters: "a flipped bit in memory is served forever",
    provokes: ["divergence"],
  },
];
