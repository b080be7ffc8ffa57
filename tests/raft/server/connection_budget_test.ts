import { assert, assertEquals } from "@std/assert";
import { KvServer, MemoryPlatform } from "../../../mod.ts";
import { budgetOf } from "../../../raft/server/connection_budget.ts";

Deno.test("connection budget: the socket limits leave file descriptors for the disk, and reserve connections for cluster members", () => {
  for (const wanted of [1, 20, 4_096, 100_000]) {
    for (let free = 80; free < 2 ** 21; free = Math.ceil(1.1 * free)) {
      const { limits, httpConnections, isLimitLowered } = budgetOf(free, wanted);
      const what = `${wanted} clients with ${free} descriptors`;
      assert(free - limits.maxConnections - limits.extraConnections - httpConnections >= 32, what);
      assert(limits.reservedConnections >= 8 && 4 * limits.reservedConnections <= limits.extraConnections, what);
      assertEquals(isLimitLowered, limits.maxConnections < wanted, what);
      assert(!isLimitLowered || free < wanted + 1_280, what);
    }
  }
});

Deno.test("connection budget: a node logs its limit, and reports it in its status", async () => {
  const startWith = async (free: number): Promise<unknown[]> => {
    const events: string[] = [];
    await using server = await KvServer.start({
      id: "n1",
      listen: "127.0.0.1:1",
      peers: { n1: "127.0.0.1:1" },
      dataDir: "n1",
      platform: Object.assign(new MemoryPlatform(), { freeDescriptors: () => free }),
      onEvent: ({ event, message }) => void events.push(`${event}: ${message}`),
    });
    return [server.status().maxConnections, ...events.filter((line) => line.includes("client connections"))];
  };
  assertEquals(await startWith(5_376), [4_096, "connectionLimit: accepts up to 4096 client connections"]);
  assertEquals(await startWith(1_000), [
    688,
    "fewDescriptors: accepts up to 688 client connections instead of 4096, because the process can open only 1000 " +
    "more files; raise its limit to 5440 (ulimit -n, or LimitNOFILE in systemd), or lower --max-connections",
  ]);
});
