/**
 * Bugs in backups of a sharded store, and in keeping two sharded stores apart.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const watch = "kv/shards/server/configuration_watch.ts";
const choice = "kv/shards/client/controller_choice.ts";
const backup = "kv/shards/client/backup.ts";
const router = "kv/shards/client/router.ts";

export const storeMutants: readonly Omit<Mutant, "swarm">[] = [
  {
    name: "old-group-serves-beside-restored-store",
    origin: "invariant 1 of store_identity.ts",
    file: watch,
    find:
      "      await this.#close(`${otherStore} (${names}). Stop its servers, or correct their controller addresses`);\n",
    replace: "",
    whyItMatters: "a running client's writes are acknowledged by the old group, and new clients never see them",
  },
  {
    name: "controller-not-compared-after-reconnect",
    origin: "invariant 1 of store_identity.ts",
    file: watch,
    find: "${leader.term} ${question} ${connects}`",
    replace: "${leader.term} ${question}`",
    whyItMatters: "an old group that was cut off during the restore keeps serving",
  },
  {
    name: "client-ignores-group-cluster-id",
    origin: "invariant 2 of store_identity.ts",
    file: router,
    find: "const clusterId = this.#configuration?.known[group]?.clusterId;",
    replace: 'const clusterId = "";',
    whyItMatters: "a client writes to a rebuilt store without knowing that the store was replaced",
  },
  {
    name: "mover-ignores-group-cluster-id",
    origin: "invariant 2 of store_identity.ts",
    file: "kv/shards/server/mover.ts",
    find: "clusterName: clusterNameOf(group), clusterId };",
    replace: "clusterName: clusterNameOf(group) };",
    whyItMatters: "an old group fetches shards from a rebuilt store, which then drops its only copies of those shards",
  },
  {
    name: "restored-store-names-no-former-one",
    origin: "invariant 3 of store_identity.ts",
    file: backup,
    find: "newStoreId(platform, former)",
    replace: "newStoreId(platform)",
    whyItMatters: "half of the clients that are given both controllers use the old store",
  },
  {
    name: "other-controllers-not-probed",
    origin: "invariant 3 of store_identity.ts",
    file: choice,
    find: "this.#findOthers(unknown, ",
    replace: "this.#findOthers([], ",
    whyItMatters: "a client stays with the controller that it reaches first",
  },
  {
    name: "client-stays-with-dead-store",
    origin: "invariant 3 of store_identity.ts",
    file: choice,
    find: "formerIds.length === 0 ? client : continuing(client, formerIds)",
    replace: "client",
    whyItMatters: "a running client never finds the restored store",
  },
  {
    name: "new-shard-counts-from-zero",
    origin: "invariant 4 of store_identity.ts",
    file: watch,
    find: "const isScoped = leader.clusterVersion >= scopedShardsSince;",
    replace: "const isScoped = false;",
    whyItMatters: "a running client shares its session and its fencing token with a client of the rebuilt store",
  },
  {
    name: "restores-skip-the-same-numbers",
    origin: "invariant 4 of store_identity.ts",
    file: backup,
    find: "restoredSequence(this.#store, ",
    replace: 'restoredSequence("", ',
    whyItMatters: "two restores of one backup issue the same sessions and fencing tokens",
  },
  {
    name: "shard-clerk-carries-state-into-other-store",
    origin: "invariant 5 of store_identity.ts",
    file: router,
    find: "      if (!continues(found.store, store)) this.#options.onOtherStore();\n",
    replace: "",
    whyItMatters: "a lease counts as held although its keys are gone",
  },
  {
    name: "backup-of-group-reads-stale",
    origin: "a backup contains every write that was acknowledged before it started",
    file: "kv/shards/server/service.ts",
    find: "replica.readWith({ shard: 0, queries: [] }, consistency, ",
    replace: 'replica.readWith({ shard: 0, queries: [] }, "stale", ',
    whyItMatters: "a backup from a lagging follower lacks acknowledged writes",
  },
];
