/** Whatever throws while a request is answered fails that request, on one node, and nothing else. */
import { assertEquals, assertMatch, assertRejects } from "@std/assert";
import type { CborValue } from "../../../../raft/encoding/cbor.ts";
import { CallError } from "../../../../raft/service/client/call_error.ts";
import { ServiceClient } from "../../../../raft/service/client/client.ts";
import { excerptRequest } from "../../../../raft/service/protocol.ts";
import type { Waiting } from "../../../../raft/service/served_machine.ts";
import { failureReply } from "../../../../raft/service/replies.ts";
import { Service } from "../../../../raft/service/server/server.ts";
import { fetchView } from "../../../../raft/service/views.ts";
import { Simulation } from "../../../../raft/testing/simulation.ts";
import { Line, names, peers, protocol } from "../line_cluster.ts";

/** Some words make it throw, or give results and answers that cannot be sent. */
class FaultyLine extends Line {
  #looks = 0;
  readonly waiting: Waiting<string, string> = {
    look: (word) => {
      // The second look is that after the leader's confirmation, within a turn of the node.
      if (word === "now" || ++this.#looks % 2 === 0) throw new Error("cannot look");
      return null;
    },
    wait: () => false,
    close() {},
  };

  override apply(word: string): string {
    const result = super.apply(word);
    return word === "surrogate" ? "\ud83d" : result;
  }

  override query(word: string): string {
    if (word === "throw") throw new Error("📁".repeat(2000) + "\ud83d");
    if (word === "throw null") throw Object.create(null);
    return word === "surrogate" ? "\ud83d" : word === "huge" ? "x".repeat(9 * 1024 * 1024) : super.query(word);
  }

  excerpt(): never {
    throw new Error("no excerpt");
  }
}

async function inCluster(test: (cluster: Awaited<ReturnType<typeof startCluster>>) => Promise<void>): Promise<void> {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = await startCluster(simulation);
    await test(cluster);
    assertEquals(cluster.nodes.map((node) => node.status().state), ["running", "running", "running"]);
    await cluster.client.execute("still works");
  });
}

async function startCluster(simulation: Simulation) {
  /** The nodes that have reported a failed request. */
  const failures = new Set<string>();
  const start = (id: string) =>
    Service.start(new FaultyLine(), {
      id,
      listen: peers[id]!,
      peers,
      dataDir: "data",
      insecure: true,
      maxRaftState: 2_000,
      platform: simulation.process(id).start(),
      onEvent: ({ event }) => void (event === "requestFailed" && failures.add(id)),
    });
  const nodes = await Promise.all(names.map(start));
  const ports = simulation.process("client").start();
  const client = new ServiceClient(Object.values(peers), protocol, ports);
  await client.execute("a");
  return { simulation, nodes, start, ports, client, failures };
}

for (
  const [word, reason] of [
    ["throw", /refused it: (📁){500}$/u],
    ["throw null", /cannot be converted to a string/],
    ["surrogate", /surrogate|well-formed/],
    ["huge", /a reply of \d+ bytes: 8388608 is the limit/],
  ] as const
) {
  Deno.test(`a failed request: the query "${word}" fails alone, with the reason`, () =>
    inCluster(async ({ client, failures }) => {
      const [before, failing, after] = ["a", word, "b"].map((query) => client.read(query));
      const error = await assertRejects(() => failing!, CallError);
      assertEquals([error.outcome, error.reason], ["notDone", "invalid"]);
      assertMatch(error.message, reason);
      assertEquals([await before, await after], ["1", "0"]);
      assertEquals(failures.size, 1, "one node has seen it");
    }));
}

Deno.test("a failed request: a query that waits, and a view", () =>
  inCluster(async ({ client, ports }) => {
    await assertRejects(() => client.wait("now", { waitMs: 1000 }), CallError, "cannot look");
    await assertRejects(() => client.wait("later", { waitMs: 1000 }), CallError, "cannot look");
    const excerpt = (view: number) => excerptRequest(view, "a", protocol.query);
    await assertRejects(() => fetchView(Object.values(peers), { ...ports, excerpt }), Error, "no excerpt");
  }));

Deno.test("a failed request: a command whose result cannot be encoded has an unknown outcome, and runs once", () =>
  inCluster(async ({ client, failures }) => {
    const [before, failing, after] = ["b", "surrogate", "c"].map((word) => client.execute(word));
    const error = await assertRejects(() => failing!, CallError, "the server failed");
    assertEquals(error.outcome, "unknown");
    assertEquals([await before, await after, await client.read("b")], ["2", "4", "1"]);
    assertEquals(failures.size, 1);
  }));

Deno.test("a failed request: without a session, its commands are not sent again", () =>
  inCluster(async ({ client, ports }) => {
    const plain = new ServiceClient(Object.values(peers), protocol, { ...ports, sessions: false });
    const outcomes = ["b", "surrogate"].map((word) => plain.execute(word).catch((error) => error.outcome));
    assertEquals([await Promise.all(outcomes), await client.read("b")], [["unknown", "unknown"], "1"]);
  }));

Deno.test("a failed request: a kept result that cannot be encoded does not stop snapshots or restarts", () =>
  inCluster(async ({ simulation, nodes, start, client, ports }) => {
    await assertRejects(() => new ServiceClient(Object.values(peers), protocol, ports).execute("surrogate"), CallError);
    for (let count = 0; count < 30; count++) await client.execute("x".repeat(200));
    simulation.process("n1").kill();
    nodes[0] = await start("n1");
    assertEquals(await nodes[0].read("a"), "1");
    assertEquals(nodes[0].status().snapshotIndex > 5, true);
  }));

Deno.test("a failed request: clients of earlier releases get replies that they know, and do not repeat", () => {
  const replyTo = (clientVersion: number, isCommand: boolean): CborValue =>
    failureReply({ request: null, message: "why", clientVersion }, isCommand);
  assertEquals([replyTo(6, true), replyTo(6, false)], [[0, [null]], [4, "why"]]);
  assertEquals([replyTo(7, true), replyTo(7, false)], [[11, "why"], [4, "why"]]);
});
