/** A Clerk and a ShardClerk reach their servers through the same link, so each of these tests runs against both. */
import { assert, assertEquals, assertLess, assertLessOrEqual } from "@std/assert";
import { Clerk, KvServer, ShardClerk, ShardController, ShardServer } from "../../../mod.ts";
import type { Network } from "../../../raft/common/ports/network.ts";
import { addressStaggerMs } from "../../../raft/common/platform/race.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { simulatedTests } from "../../support/simulate.ts";

const peers: Record<string, string> = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };
const [names, addresses, controllers] = [Object.keys(peers), Object.values(peers), ["127.0.0.1:7000"]];
const keys = Array.from({ length: 64 }, (_, at) => `key ${at}`);

/** Three servers and a client that has not connected yet. */
interface Store {
  readonly simulation: Simulation;
  readonly clerk: Clerk | ShardClerk;
  /** A client on another machine. */
  readonly other: Clerk | ShardClerk;
  readonly leader: string;
  /** The servers that `clerk` has dialled, in order. */
  readonly dials: string[];
  /** The number of sessions at the leader. */
  readonly sessions: () => number;
}

/** `first` is the server that each channel of the client tries first. */
async function startStore(simulation: Simulation, isSharded: boolean, first: "leader" | "follower"): Promise<Store> {
  const node = (id: string, peers: Record<string, string>) => (
    { id, peers, listen: peers[id]!, dataDir: "data", platform: simulation.process(id).start(), onEvent() {} }
  );
  const portsOf = (name: string) => {
    const { network, clock, random } = simulation.process(name).start();
    return { network, clock, random };
  };
  if (isSharded) await KvServer.start({ ...node("c", { c: controllers[0]! }), clusterName: "shard-controller" });
  const servers = await Promise.all(
    names.map((id) =>
      isSharded ? ShardServer.start({ ...node(id, peers), group: 1, controllers }) : KvServer.start(node(id, peers))
    ),
  );
  if (isSharded) {
    await using controller = new ShardController(controllers, { ...portsOf("operator"), shardCount: 32 });
    await simulation.sleep(1_000);
    await controller.join({ 1: addresses });
  }
  const connect = (ports: ReturnType<typeof portsOf>) =>
    isSharded ? new ShardClerk(controllers, ports) : new Clerk(addresses, ports);
  const other = connect(portsOf("other"));
  await other.put("key", "first");
  const at = servers.findIndex((server) => server.status().role === "leader");
  const { network: real, clock } = portsOf("client");
  const dials: string[] = [];
  const network: Network = {
    listen: (address, accept) => real.listen(address, accept),
    connect(address, options) {
      if (addresses.includes(address)) dials.push(names[addresses.indexOf(address)]!);
      return real.connect(address, options);
    },
  };
  const random = { next: () => ((first === "leader" ? at : at + 1) % 3 + 0.5) / 3 };
  const sessions = (): number => servers[at]!.status().sessions;
  return { simulation, clerk: connect({ network, clock, random }), other, leader: names[at]!, dials, sessions };
}

function testBoth(name: string, first: "leader" | "follower", test: (store: Store) => Promise<void>): void {
  for (const isSharded of [false, true]) {
    simulatedTests({
      topic: `link of a ${isSharded ? "ShardClerk" : "Clerk"}`,
      network: { framing: false },
      limitMs: 60_000,
      start: (simulation) => startStore(simulation, isSharded, first),
    })(name, test);
  }
}

/** Appends to keys of nearly all shards, and returns how many milliseconds that took. */
async function appendToAll({ simulation, clerk }: Store): Promise<number> {
  const startedMs = simulation.nowMs;
  await Promise.all(keys.map((key) => clerk.append(key, "x")));
  return simulation.nowMs - startedMs;
}

function silence({ network }: Simulation, name: string): void {
  network.disconnect(name);
}

function delayReplies({ network }: Simulation, ms: number): void {
  for (const name of names) network.setLinkLatency(name, "client", { minMs: ms, maxMs: ms });
}

testBoth("a silent leader is replaced within a second, by one search", "leader", async (store) => {
  await appendToAll(store);
  store.dials.length = 0;
  silence(store.simulation, store.leader);
  assertLess(await appendToAll(store), 1_000);
  // One dial asks another server who leads, and one reaches that leader.
  assertEquals(store.dials.length, 2);
  assertEquals(new Set(await Promise.all(keys.map((key) => store.clerk.get(key)))), new Set(["xx"]));
});

testBoth("after a crash, a lock's waiter uses the search of the calls", "leader", async (store) => {
  const { simulation, clerk, other, leader, dials } = store;
  const held = await other.lock("lock");
  const waiting = clerk.lock("lock");
  await appendToAll(store);
  await simulation.sleep(200);
  dials.length = 0;
  simulation.process(leader).kill();
  assertLess(await appendToAll(store), 1_000);
  await held.release();
  await waiting;
  // The calls try each survivor at most once, and the waiter dials only the new leader.
  assertLessOrEqual(dials.filter((name) => name !== leader).length, 3, dials.join());
});

testBoth(
  "a lock's waiter goes straight to the known leader",
  "follower",
  async ({ simulation, clerk, other, leader, dials }) => {
    const held = await other.lock("lock");
    await clerk.put("key", "second");
    dials.length = 0;
    simulation.clock.after(500, () => void held.release());
    await clerk.lock("lock");
    assertEquals(dials, [leader]);
  },
);

testBoth("a watch leaves a silent leader together with the calls", "leader", async ({ simulation, clerk, leader }) => {
  await clerk.put("key", "second");
  const change = clerk.watch({ key: "key" })[Symbol.asyncIterator]().next();
  await simulation.sleep(200);
  silence(simulation, leader);
  const startedMs = simulation.nowMs;
  await clerk.put("key", "third");
  await change;
  assertLess(simulation.nowMs - startedMs, 1_000);
});

testBoth("a reply that is still arriving is kept, and so are those behind it", "leader", async (store) => {
  const { simulation, clerk, other, leader, dials } = store;
  const value = "v".repeat(1_000_000);
  await other.put("large", value);
  await appendToAll(store);
  for (const name of names) simulation.network.setLinkBandwidth(name, "client", 160_000);
  const [found] = await Promise.all([clerk.get("large"), simulation.sleep(50).then(() => appendToAll(store))]);
  assert(found === value);
  assertLess(simulation.network.bytesSent(leader, "client"), 1_100_000, dials.join());
});

testBoth("a silent server delays the first call by one stagger, and is dialled once", "follower", async (store) => {
  const { simulation, leader, dials } = store;
  silence(simulation, names[(names.indexOf(leader) + 1) % 3]!);
  assertLess(await appendToAll(store), 2 * addressStaggerMs);
  assertEquals(dials.toSorted(), names);
});

testBoth("a distant leader keeps its connection", "leader", async (store) => {
  const { simulation, leader, dials } = store;
  await appendToAll(store);
  delayReplies(simulation, 600);
  for (let round = 0; round < 4; round++) assertLess(await appendToAll(store), 700);
  assertEquals(dials.filter((name) => name === leader), [leader]);
});

testBoth("a distant client does not keep asking other servers about its leader", "leader", async (store) => {
  const { simulation, clerk, dials } = store;
  delayReplies(simulation, 400);
  await clerk.put("key", "second");
  dials.length = 0;
  for (let count = 0; count < 100; count++) await clerk.get("key");
  assertEquals(dials, []);
});

testBoth("a server that was slow in the handshake may be as slow to answer", "leader", async (store) => {
  const { simulation, clerk, dials } = store;
  delayReplies(simulation, 1_300);
  await clerk.get("key");
  assertEquals(dials, [...new Set(dials)]);
});

testBoth("calls complete although each reply takes longer than an attempt", "leader", async (store) => {
  const { simulation, clerk, dials } = store;
  await clerk.put("key", "second");
  delayReplies(simulation, 2_500);
  await clerk.get("key", { timeoutMs: 30_000 });
  dials.length = 0;
  await clerk.get("key", { timeoutMs: 20_000 });
  assertEquals(dials, []);
});

testBoth("a large put on a narrow uplink is uploaded once", "leader", async ({ simulation, clerk, leader }) => {
  await clerk.put("key", "second");
  for (const name of names) simulation.network.setLinkBandwidth("client", name, 160_000);
  await clerk.put("key", "v".repeat(1_000_000));
  assertLess(simulation.network.bytesSent("client", leader), 1_100_000);
});

testBoth("a client that was itself paused does not suspect its leader", "leader", async (store) => {
  const { simulation, clerk, leader, dials } = store;
  await clerk.put("key", "second");
  delayReplies(simulation, 150);
  const reading = clerk.get("key");
  await simulation.sleep(1);
  simulation.process("client").pause();
  await simulation.sleep(500);
  simulation.process("client").resume();
  await reading;
  assertEquals(dials, [leader]);
});

testBoth("a burst is not uploaded to a server that may not lead", "leader", async (store) => {
  const { simulation, clerk, leader } = store;
  await appendToAll(store);
  // An idle client that loses its connection goes on to the next server.
  simulation.network.resetConnections("client");
  await simulation.sleep(100);
  await Promise.all(keys.map((key) => clerk.put(key, "v".repeat(20_000))));
  const wastedBytes = simulation.network.bytesSent("client", names[(names.indexOf(leader) + 1) % 3]!);
  assert(wastedBytes > 0 && wastedBytes < 150_000, `${wastedBytes} bytes`);
});

testBoth("close() returns once the sessions are freed", "leader", async (store) => {
  const before = store.sessions();
  await appendToAll(store);
  assertLess(before, store.sessions());
  await store.clerk.close();
  assertEquals(store.sessions(), before);
});

testBoth("close() waits only briefly for a silent leader", "leader", async (store) => {
  const { simulation, clerk, leader } = store;
  await appendToAll(store);
  silence(simulation, leader);
  const startedMs = simulation.nowMs;
  await clerk.close();
  assertLess(simulation.nowMs - startedMs, 300);
});

testBoth("after a reset, the leader is dialled first", "leader", async (store) => {
  await appendToAll(store);
  store.dials.length = 0;
  const appending = appendToAll(store);
  store.simulation.network.resetConnections("client");
  await appending;
  assertEquals(store.dials, [store.leader]);
});
