/** Tests that all kinds of nodes are monitored in the same way. */
import { assert, assertEquals, assertMatch, assertRejects, assertStringIncludes } from "@std/assert";
import { KvServer, MemoryPlatform, type NodeEvent, RaftServer, replicate, ShardServer } from "../../../mod.ts";
import type { ClusterStatus } from "../../../raft/server/status.ts";
import { freePorts } from "../../support/free_ports.ts";
import { until } from "../../support/until.ts";
import { slow } from "../../support/slow.ts";

/** Returns the options of a single-node cluster in memory. Only its HTTP port is real. */
function options(events: NodeEvent[] = []) {
  const [port] = freePorts(1);
  const http = `127.0.0.1:${port}`;
  return {
    id: "n1",
    listen: "127.0.0.1:1",
    peers: { n1: "127.0.0.1:1" },
    dataDir: "d",
    platform: new MemoryPlatform(),
    http,
    onEvent: (event: NodeEvent) => void events.push(event),
  };
}

async function untilReady(http: string): Promise<void> {
  await until("the node to be ready", async () => {
    const response = await fetch(`http://${http}/readyz`);
    await response.text();
    return response.status === 200;
  });
}

async function metricsOf(http: string): Promise<string> {
  return await (await fetch(`http://${http}/metrics`)).text();
}

Deno.test("monitor: a key/value server reports the size of the store and the duration of commands", async () => {
  const events: NodeEvent[] = [];
  const given = options(events);
  await using server = await KvServer.start({ ...given, quotaBytes: 2 ** 24 });
  await using clerk = server.clerk();
  await clerk.put("color", "blue");
  await untilReady(given.http);
  const text = await metricsOf(given.http);
  for (const line of ["balsa_store_keys 1", "balsa_store_size_bytes 57", "balsa_leader_changes_total 1"]) {
    assertStringIncludes(text, `\n${line}\n`);
  }
  assertMatch(text, /^balsa_command_duration_seconds_count [1-9]/m);
  assertEquals(events.map(({ level, event }) => `${level} ${event}`), [
    "info httpListening",
    "warn founded",
    "info leaderChanged",
    "info quotaChanged",
  ]);
});

slow.test("monitor: replicate() and shard servers serve readiness and metrics too", async () => {
  const own = options();
  await using count = await replicate({
    ...own,
    state: () => ({ n: 0 }),
    commands: { add: (state) => void state.n++ },
  });
  await count.call.add();
  const shard = options();
  await using _server = await ShardServer.start({ ...shard, group: 1, controllers: ["127.0.0.1:2"] });
  for (const { http } of [own, shard]) {
    await untilReady(http);
    assertMatch(await metricsOf(http), /^balsa_is_leader 1$/m);
  }
});

slow.test("monitor: /status.json reports all members, for a log, a store and a shard group", async () => {
  const peers = { n1: "127.0.0.1:1", n2: "127.0.0.1:2" };
  for (const kind of ["log", "store", "group"]) {
    const { platform, http } = options();
    const start = (id: keyof typeof peers, more = {}): Promise<AsyncDisposable> => {
      const given = { id, listen: peers[id], peers, dataDir: id, platform, ...more };
      if (kind === "log") return RaftServer.start({ ...given, apply() {} });
      if (kind === "store") return KvServer.start(given);
      return ShardServer.start({ ...given, group: 1, controllers: ["127.0.0.1:9"] });
    };
    await using _first = await start("n1", { http, maxConnections: 50 });
    const second = await start("n2");
    await untilReady(http);
    const read = async (): Promise<ClusterStatus> => await (await fetch(`http://${http}/status.json`)).json();
    const { self, voters, members: [own, other] } = await read();
    assertEquals([self, voters, own?.kind, other?.kind], ["n1", ["n1", "n2"], "up", "up"]);
    assert(own?.kind === "up" && other?.kind === "up");
    assertEquals([own.status.maxConnections, other.status.id, other.address], [50, "n2", "127.0.0.1:2"]);
    await second[Symbol.asyncDispose]();
    await until("n2 to be reported down", async () => (await read()).members[1]?.kind === "down");
    if (kind !== "store") continue;

    await using _empty = await start("n2", { dataDir: "empty", peers: undefined, join: [peers.n1] });
    await until("n2 to be reported with its advice", async () => {
      const report = (await read()).members[1];
      return report?.kind === "up" && report.status.waiting.includes("balsa disk recover");
    });
  }
});

Deno.test("monitor: the status counts each answered read and write, also within a batch", async () => {
  const { platform } = options();
  const peers = { n1: "127.0.0.1:1" };
  await using server = await KvServer.start({ id: "n1", listen: peers.n1, peers, dataDir: "n1", platform });
  await using clerk = server.clerk();
  await clerk.put("a", "1");
  await clerk.get("a");
  const before = server.status().calls ?? NaN;
  await Promise.all([clerk.put("b", "1"), clerk.put("c", "1"), clerk.get("a"), clerk.get("d"), clerk.get("e")]);
  assertEquals(server.status().calls, before + 5);
});

Deno.test("monitor: a node whose HTTP port is in use does not start, and leaves nothing open", async () => {
  const given = options();
  {
    using _holder = Deno.listen({ hostname: "127.0.0.1", port: Number(given.http.split(":")[1]) });
    await assertRejects(() => KvServer.start(given), Error, `Cannot serve HTTP on ${given.http}: the port is in use`);
  }
  await using _server = await KvServer.start(given);
  await assertRejects(
    () => KvServer.start({ ...options(), http: "7080" }),
    Error,
    '`http` is "7080", which is not HOST:PORT',
  );
});

Deno.test("monitor: a nearly full disk is reported", async () => {
  const events: NodeEvent[] = [];
  const { http: _http, ...given } = options(events);
  const platform = {
    clock: given.platform.clock,
    random: given.platform.random,
    network: given.platform.network,
    fileSystem: (directory: string) =>
      Object.assign(given.platform.fileSystem(directory), {
        diskSpace: () => Promise.resolve({ freeBytes: 2 ** 20, totalBytes: 2 ** 30 }),
      }),
  };
  await using _server = await KvServer.start({ ...given, platform });
  await until("the event", () => events.some(({ event }) => event === "diskNearlyFull"));
});
