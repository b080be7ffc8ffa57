/** A node ends a view whose old values no longer fit in its memory, and no other view. */
import { assertRejects } from "@std/assert";
import { groupViewRequest } from "../../../kv/shards/protocol.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import { ReplicatedMap } from "../../../raft/replicate/state/replicated_map.ts";
import { fetchView } from "../../../raft/rsm/service/client/view_fetch.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { AppCluster } from "../../raft/replicate/app_cluster.ts";
import { ShardedWorld } from "../../support/sharded_world.ts";
import { simulatedTests } from "../../support/simulate.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";
import { slow } from "../../support/slow.ts";
import { numberOf } from "../shards/in_world.ts";

/** With this heap, a store's quota is 14.4 MiB, that of `replicate()` is 16 MiB, and views may fill it up to 18 MiB. */
const heapLimitBytes = 120 * 2 ** 20;
const value = "x".repeat(2 ** 17);
/** This many values nearly fill a store. */
const fullCount = 112;

interface Node {
  readonly addresses: readonly string[];
  readonly request?: typeof groupViewRequest;
  put(key: string): Promise<unknown>;
}

const kinds: Record<string, (simulation: Simulation) => Promise<Node>> = {
  async "a store"(simulation) {
    const cluster = new KvCluster(simulation, { size: 1, heapLimitBytes });
    await cluster.startAll();
    const clerk = cluster.client();
    return { addresses: cluster.addresses, put: (key) => clerk.put(key, value) };
  },
  async "a shard group"(simulation) {
    const options = { groups: [1], servers: 1, maxRaftState: null, heapLimitOf: () => heapLimitBytes };
    const world = new ShardedWorld(simulation, options);
    world.startAll();
    await world.settled(numberOf(await world.controller().join(world.groups(1))), [1]);
    const clerk = world.clerk();
    const addresses = world.namesOf(1).map((name) => world.addressOf(name));
    return { addresses, request: groupViewRequest, put: (key) => clerk.put(key, value) };
  },
  async "replicate()"(simulation) {
    const state = () => ({ map: new ReplicatedMap<string, string>() });
    const commands = { put: ({ map }: ReturnType<typeof state>, key: string) => void map.set(key, value) };
    const cluster = new AppCluster(simulation, { size: 1, heapLimitBytes, state, commands });
    await cluster.startAll();
    return { addresses: cluster.addresses, put: (key) => cluster.server("n1").call.put(key) };
  },
};

interface Bench {
  /** Writes the keys from 0 up to `count`. */
  write(count: number): Promise<void>;
  /** Opens a backup. The result reads the rest of it, and calls `between` after each chunk. */
  open(): Promise<(between?: () => Promise<unknown>) => Promise<void>>;
  pause(): Promise<void>;
}

/** Starts a node of the given kind. */
async function start(simulation: Simulation, { kind }: { kind: string }): Promise<Bench> {
  const node = await kinds[kind]!(simulation);
  const platform = simulation.process("reader").start();
  return {
    async write(count) {
      for (let at = 0; at < count; at++) await node.put(`k${at}`);
    },
    async open() {
      const { chunks } = await fetchView(node.addresses, { ...platform, ...node });
      return async (between) => {
        for await (const _ of chunks) await between?.();
      };
    },
    pause: () => sleep(simulation.clock, 100),
  };
}

const test = slow(simulatedTests({ start, limitMs: 300_000 }));

for (const kind of Object.keys(kinds)) {
  test(
    `views of ${kind}: in a full state, a paused reader fails, and a prompt one does not`,
    { kind },
    async ({ write, open, pause }) => {
      await write(fullCount);
      const paused = await open();
      await write(fullCount / 2);
      const prompt = await open();
      await write(8);
      await pause();
      await prompt();
      await assertRejects(() => paused(), Error, "this server ended this snapshot, because it has no memory left");
    },
  );

  test(
    `views of ${kind}: a slow reader of a small state outlasts heavy writes`,
    { kind },
    async ({ write, open, pause }) => {
      await write(24);
      const read = await open();
      for (let round = 0; round < 6; round++) await write(24);
      await read(pause);
    },
  );
}

test(
  "views of a store: a busy key counts once, even in a full state",
  { kind: "a store" },
  async ({ write, open, pause }) => {
    await write(fullCount);
    const read = await open();
    for (let round = 0; round < fullCount / 2; round++) await write(1);
    await read(pause);
  },
);
