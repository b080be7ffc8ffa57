/**
 * Counts the overwritten values that the view of a snapshot keeps while a node applies a backlog. Values are overwritten
 * in descending order, which a snapshot reaches last.
 */
import { assert, assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { MembersClient, ReplicatedMap } from "../../../../mod.ts";
import { overrideThresholds } from "../../../../raft/common/hooks/thresholds.ts";
import { StateMachineDriver } from "../../../../raft/rsm/machine/state_machine_driver.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";
import { slow } from "../../../support/slow.ts";
import { AppCluster } from "../../replicate/app_cluster.ts";

const keyCount = 120;
const valueBytes = 16_000;
const snapshotting = { maxRaftState: keyCount * valueBytes / 4 };
/** The lead is one value. The twelfth of the state, and the entry that exceeds the limit, follow. */
const maxKept = 1 + keyCount / 12 + 1;

const thresholds: Record<string, number> = { "snapshot.leadBytes": valueBytes };

const commands = {
  put: ({ map }: { map: ReplicatedMap<string, string> }, [key, value]: [string, string]) => void map.set(key, value),
};

/** Each kind's nodes keep their whole log, unless they are started with `snapshotting`. */
const kinds = {
  store(simulation: Simulation, size: number) {
    const cluster = new KvCluster(simulation, { size, maxRaftState: -1 });
    const client = cluster.client();
    return { cluster, client, put: (key: string, value: string): Promise<unknown> => client.put(key, value) };
  },
  "replicate()"(simulation: Simulation, size: number) {
    const state = () => ({ map: new ReplicatedMap<string, string>() });
    const cluster = new AppCluster(simulation, { size, maxRaftState: -1, state, commands });
    const client = cluster.client();
    return { cluster, client, put: (key: string, value: string): Promise<unknown> => client.call.put([key, value]) };
  },
};

/** A cluster whose snapshots are slow, and the count of what each has kept. */
class Bench implements Disposable {
  readonly simulation = new Simulation({ seed: 1 });
  readonly app: ReturnType<typeof kinds[keyof typeof kinds]>;
  /** For each finished view, the number of values that it has yielded after its node had overwritten them. */
  readonly kept: number[] = [];
  openViews = 0;
  /** The index of each write. A value begins with its position in this array. */
  readonly #indexes: number[] = [];
  readonly #stack = new DisposableStack();

  constructor(kind: keyof typeof kinds, size: number) {
    this.#stack.use(this.simulation);
    this.#stack.use(overrideThresholds((name) => thresholds[name]));
    this.app = kinds[kind](this.simulation, size);
    const { view } = StateMachineDriver.prototype;
    const count = this.#count.bind(this);
    this.#stack.use(stub(StateMachineDriver.prototype, "view", function (this, options) {
      const { source, ...rest } = view.call(this, options);
      return { ...rest, source: { chunks: () => count(source.chunks(), this), release: () => source.release() } };
    }));
  }

  /** Writes every key, `rounds` times. */
  async write(rounds: number): Promise<void> {
    for (let count = 0; count < rounds * keyCount; count++) {
      const serial = this.#indexes.length;
      await this.app.put(String(999 - serial % keyCount), `<<${serial}>>`.padEnd(valueBytes, "x"));
      this.#indexes.push(Math.max(...this.#statuses.map(({ lastApplied }) => lastApplied)));
    }
  }

  /** Waits until the node has applied all writes, and has finished a snapshot. */
  async settle(machine: string): Promise<void> {
    const { cluster } = this.app;
    const hasApplied = () => cluster.server(machine).status().lastApplied >= this.#indexes.at(-1)!;
    await cluster.until("the backlog is applied", () => hasApplied() && this.kept.length > 0 && this.openViews === 0);
  }

  [Symbol.dispose](): void {
    this.#stack.dispose();
  }

  get #statuses() {
    return [...this.app.cluster.servers.values()].map((server) => server.status());
  }

  async *#count(chunks: AsyncIterable<Uint8Array>, driver: { currentIndex: number }): AsyncGenerator<Uint8Array> {
    let kept = 0;
    let values = 0;
    this.openViews++;
    for await (const chunk of chunks) {
      for (const [, serial] of new TextDecoder().decode(chunk).matchAll(/<<(\d+)>>/g)) {
        values++;
        if (this.#indexes[Number(serial) + keyCount] <= driver.currentIndex) kept++;
      }
      yield chunk;
      await this.simulation.sleep(20);
    }
    assert(values > 0, "the test cannot read the snapshot");
    this.openViews--;
    this.kept.push(kept);
  }
}

async function run(kind: keyof typeof kinds, size: number, scenario: (bench: Bench) => Promise<void>): Promise<number> {
  using bench = new Bench(kind, size);
  await bench.simulation.run(async () => {
    await bench.app.cluster.startAll();
    await bench.write(1);
    await scenario(bench);
  }, { timeoutMs: 600_000 });
  return Math.max(...bench.kept);
}

/** Returns a follower that has a snapshot of the full state. */
async function snapshottingFollower(bench: Bench): Promise<string> {
  const { cluster } = bench.app;
  const follower = cluster.ids.find((id) => id !== cluster.leader())!;
  cluster.kill(follower);
  await cluster.start(follower, snapshotting);
  await bench.settle(follower);
  await bench.simulation.sleep(5_000);
  return follower;
}

/** Lets a follower miss two rounds of writes. Resolves when its catch-up has opened a view. */
async function partition(bench: Bench): Promise<string> {
  const follower = await snapshottingFollower(bench);
  const { network } = bench.simulation;
  network.disconnect(follower);
  await bench.write(2);
  // The entries arrive over some time, so the follower cannot apply them all before its snapshot.
  network.setLinkBandwidth(bench.app.cluster.leader()!, follower, 20_000_000);
  network.reconnect(follower);
  await bench.app.cluster.until("a view is open", () => bench.openViews > 0);
  return follower;
}

const backlogs: Record<string, (bench: Bench) => Promise<void>> = {
  async "a catch-up after a partition"(bench) {
    await bench.settle(await partition(bench));
  },
  async "a catch-up whose node is elected"(bench) {
    const { cluster } = bench.app;
    const follower = await partition(bench);
    const leader = cluster.server(cluster.leader()!);
    const endIndex = leader.status().lastApplied;
    await cluster.until("it has the log", () => cluster.server(follower).status().commitIndex >= endIndex);
    const operator = new MembersClient(cluster.addresses, cluster.platform("operator"));
    await operator.lead(follower);
    assertEquals([cluster.leader(), bench.openViews], [follower, 1]);
    await bench.settle(follower);
  },
  async "a join"(bench) {
    const { cluster } = bench.app;
    await bench.write(2);
    await cluster.start("n4", { ...snapshotting, join: cluster.addresses });
    // As after a partition: the new node must not get all entries before its snapshot begins.
    bench.simulation.network.setLinkBandwidth(cluster.leader()!, "n4", 20_000_000);
    const operator = new MembersClient(cluster.addresses, cluster.platform("operator"));
    await operator.add("n4", cluster.address("n4"));
    await bench.settle("n4");
  },
};

for (const kind of ["store", "replicate()"] as const) {
  for (const size of [1, 3]) {
    slow.test(`${kind}: the replay of a restart meets no view, with ${size} voters`, async () => {
      const kept = await run(kind, size, async (bench) => {
        const { cluster } = bench.app;
        await bench.write(1);
        for (const id of cluster.ids) cluster.kill(id);
        await cluster.startAll(snapshotting);
        for (const id of cluster.ids) await bench.settle(id);
      });
      assertEquals(kept, 0);
    });
  }

  for (const [name, scenario] of Object.entries(backlogs)) {
    slow.test(`${kind}: in ${name}, a view keeps at most a twelfth of the state`, async () => {
      const kept = await run(kind, 3, scenario);
      assert(kept > 0 && kept <= maxKept, `${kept} of ${keyCount} values were kept`);
    });
  }

  slow.test(`${kind}: members that keep up apply their entries beside a slow snapshot`, async () => {
    await run(kind, 3, async (bench) => {
      const { cluster } = bench.app;
      await cluster.stopAll();
      await cluster.startAll(snapshotting);
      for (const id of cluster.ids) await bench.settle(id);
      bench.kept.length = 0;
      await bench.write(1);
      await cluster.until("the views are released", () => bench.openViews === 0);
      assertEquals(bench.kept.filter((kept) => kept > maxKept).length >= 3, true, `${bench.kept}`);
    });
  });
}

slow.test("two voters whose logs exceed every bound restart, and commit although the leader changes at once", async () => {
  await run("replicate()", 2, async (bench) => {
    const { cluster } = bench.app;
    await bench.write(2);
    for (const id of cluster.ids) cluster.kill(id);
    await cluster.startAll(snapshotting);
    await cluster.until("a view is open", () => bench.openViews > 0);
    const { term } = cluster;
    bench.simulation.network.partition(cluster.ids.map((id) => [id]));
    await cluster.until("the leader has stepped down", () => cluster.leader() === null);
    bench.simulation.network.heal();
    await bench.app.put("last", "<<0>>");
    assert(cluster.term > term);
  });
});
