/** When a client dials, and how long it backs off. */
import { assertEquals, assertGreater } from "@std/assert";
import { addressStaggerMs } from "../../../../../../raft/common/platform/race.ts";
import { sleep } from "../../../../../../raft/common/ports/clock.ts";
import type { Network } from "../../../../../../raft/common/ports/network.ts";
import { maxPauseMs, minPauseMs } from "../../../../../../raft/rsm/service/client/channels/leader_search.ts";
import { type Action, FakeCluster } from "../../../../../kv/fake_cluster.ts";

const serve: Action = { kind: "serve" };
const refuse: Action = { kind: "refuse", reply: { kind: "unavailable", message: "" } };

/** Returns the cluster's network with `beforeDial` in front of each dial. */
function intercepted(
  { network }: FakeCluster,
  beforeDial: (address: string, signal?: AbortSignal) => unknown,
): Network {
  return {
    listen: (address, accept) => network.listen(address, accept),
    async connect(address, options) {
      await beforeDial(address, options?.signal);
      return await network.connect(address, options);
    },
  };
}

Deno.test("channel: a client that loses its connection dials only once it has a call", async () => {
  await using cluster = await FakeCluster.start(2);
  cluster.named = cluster.addresses;
  const [first = "", second = ""] = cluster.addresses;
  const dialled: string[] = [];
  await using clerk = cluster.clerk({ network: intercepted(cluster, (address) => dialled.push(address)) });
  await cluster.after(0, clerk.get("k"));
  cluster.stopServer(first);
  await cluster.clock.advance(2 * maxPauseMs);
  assertEquals(dialled, [first]);
  await cluster.after(minPauseMs, clerk.get("k"));
  assertEquals(dialled, [first, second]);
});

Deno.test("channel: a success resets the backoff", async () => {
  await using cluster = await FakeCluster.start(1);
  await using clerk = cluster.clerk();
  cluster.script = () => refuse;
  const duringOutage = clerk.get("k");
  await cluster.clock.advance(2 * maxPauseMs);
  assertGreater(cluster.seen.length, 5);
  cluster.script = () => serve;
  await cluster.after(maxPauseMs, duringOutage);

  const actions = [refuse, serve];
  cluster.script = () => actions.shift() ?? serve;
  clerk.get("k").catch(() => {});
  await cluster.clock.advance(minPauseMs);
  assertEquals(actions, []);
});

Deno.test("channel: a server whose dial hangs does not delay the next dial of another server", async () => {
  await using cluster = await FakeCluster.start(2);
  cluster.named = cluster.addresses;
  const [hanging, starting] = cluster.addresses;
  const dialled: string[] = [];
  const network = intercepted(cluster, (address, signal) => {
    dialled.push(address);
    if (address === hanging) return sleep(cluster.clock, 60_000, signal);
    if (dialled.length === 2) throw new Error("connection refused");
  });
  await using clerk = cluster.clerk({ network });
  clerk.get("k").catch(() => {});
  await cluster.clock.advance(addressStaggerMs + minPauseMs);
  assertEquals(dialled, [hanging, starting, starting]);
  assertEquals(cluster.seen.map(({ address }) => address), [starting]);
});

Deno.test("channel: the failure of an earlier dial does not shorten the wait for the latest one", async () => {
  await using cluster = await FakeCluster.start(3);
  cluster.named = cluster.addresses;
  const [failing, hanging, healthy] = cluster.addresses;
  const dialled: string[] = [];
  const network = intercepted(cluster, async (address, signal) => {
    dialled.push(address);
    if (address === healthy) return;
    await sleep(cluster.clock, address === failing ? addressStaggerMs + 1 : 60_000, signal);
    throw new Error("no route to host");
  });
  await using clerk = cluster.clerk({ network });
  clerk.get("k").catch(() => {});
  await cluster.clock.advance(2 * addressStaggerMs - 1);
  assertEquals(dialled, [failing, hanging]);
  await cluster.clock.advance(1);
  assertEquals(dialled, [failing, hanging, healthy]);
});

Deno.test("channel: large answers to stale reads do not keep a write at a server that ignores it", async () => {
  const readsUntilWritten = async (value: string): Promise<number> => {
    await using cluster = await FakeCluster.start(2);
    await using clerk = cluster.clerk();
    await clerk.put("read", value);
    cluster.script = ({ address, request }) =>
      address === cluster.addresses[0] && request.kind === "execute" ? { kind: "ignore" } : serve;
    const write = clerk.put("written", "yes");
    let reads = 0;
    for (; cluster.value("written") === ""; reads++) {
      await cluster.after(500, clerk.get("read", { consistency: "stale" }));
    }
    await write;
    return reads;
  };
  assertEquals(await readsUntilWritten("x".repeat(10_000)), await readsUntilWritten("x"));
});
