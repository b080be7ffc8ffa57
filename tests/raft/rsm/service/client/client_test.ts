/** A client under adverse conditions: invalid calls in a batch, long pauses, and servers that are gone. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { ShapeError } from "../../../../../raft/common/encoding/fields.ts";
import { MembersClient } from "../../../../../raft/members/client.ts";
import { MemoryPlatform } from "../../../../../raft/server/platform.ts";
import type { Network } from "../../../../../raft/common/ports/network.ts";
import { CallError } from "../../../../../raft/rsm/service/client/contracts/call_error.ts";
import type { HelloReply } from "../../../../../raft/wire/hello.ts";
import { ServiceClient } from "../../../../../raft/rsm/service/client/client.ts";
import { Service } from "../../../../../raft/rsm/service/server/server.ts";
import { Simulation } from "../../../../../raft/testing/simulation.ts";
import { RollingReplacement } from "../../../../support/rolling_replacement.ts";
import { ManualClock } from "../../../../support/manual_clock.ts";
import { FakeCluster } from "../../../../kv/fake_cluster.ts";
import { Line, LineCluster, protocol } from "../line_cluster.ts";
import { slow } from "../../../../support/slow.ts";

Deno.test("service client: a refused command does not fail the other commands in its batch", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new LineCluster(simulation);
    await cluster.startAll();
    const client = cluster.client();
    const outcomes = await Promise.all(
      ["one", "bad", "two"].map((word) => client.execute(word).catch((error: CallError) => error.reason)),
    );
    assertEquals(outcomes.toSorted(), ["1", "2", "invalid"]);
    assertEquals(await Promise.all(["one", "two", "one"].map((word) => client.read(word))), ["1", "1", "1"]);
  });
});

Deno.test("service client: the connection is reused after a long idle period", async () => {
  using simulation = new Simulation({ seed: 1, network: { latency: { minMs: 20, maxMs: 30 } } });
  await simulation.run(async () => {
    const cluster = new LineCluster(simulation);
    await cluster.startAll();
    const { network } = cluster.platform();
    let dials = 0;
    const counted: Network = {
      listen: (address, accept) => network.listen(address, accept),
      connect(address, options) {
        dials++;
        return network.connect(address, options);
      },
    };
    const client = cluster.client("client", { network: counted });
    await client.execute("one");
    const dialsBefore = dials;
    await simulation.sleep(5_000);
    await client.execute("two");
    assertEquals(dials, dialsBefore);
  });
});

Deno.test("service client: an invalid result fails the call", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new LineCluster(simulation);
    await cluster.startAll();
    const result = {
      ...protocol.result,
      read(): string {
        throw new ShapeError("it must be a number");
      },
    };
    const client = new ServiceClient(cluster.addresses, { ...protocol, result }, cluster.platform());
    const { outcome, reason, message } = await assertRejects(() => client.execute("one"), CallError);
    assertEquals([outcome, reason, message], ["unknown", "invalid", "the answer cannot be read: it must be a number"]);
    assertEquals(await client.read("one"), "1");
  });
});

Deno.test("service client: results that do not all fit in one reply arrive in several replies, and each command runs once", async () => {
  const line = new Line();
  const machine = Object.assign(line, {
    protocol: { ...protocol, result: { ...protocol.result, bytesOf: (text: string) => text.length } },
    apply: (word: string) => String(line.words.push(word)).padEnd(300_000),
  });
  const peers = { n1: "127.0.0.1:1" };
  const options = { id: "n1", listen: peers.n1, peers, dataDir: "n1", platform: new MemoryPlatform() };
  await using service = await Service.start(machine, options);
  await using client = service.client();
  const words = Array.from({ length: 20 }, (_, at) => `word ${at}`);
  const results = await Promise.all(words.map((word) => client.execute(word)));
  assertEquals(results.map((result) => Number(result)), words.map((_, at) => at + 1));
  assertEquals(line.words, words);
});

slow.test("service client: learns of new servers while connected, and uses them when its current server fails", async () => {
  const cluster = new LineCluster(new Simulation({ seed: 1 }), {});
  const members = new RollingReplacement(cluster);
  await cluster.simulation.run(async () => {
    await cluster.startAll();
    const client = cluster.client();
    await client.execute("one");
    const leader = cluster.leader() ?? "";
    for (const id of ["n1", "n2", "n3"]) {
      if (id !== leader) await members.replace(id);
    }
    assertEquals(cluster.leader(), leader);
    for (let second = 0; second < 6; second++) {
      await client.read("one");
      await cluster.simulation.sleep(1_000);
    }
    cluster.kill(leader);
    assertEquals(await client.execute("two"), "2");
  }, { timeoutMs: 600_000 });
});

slow.test("service client: an outdated member list from a replaced server does not override the current list", async () => {
  const cluster = new LineCluster(new Simulation({ seed: 1 }), {});
  const members = new RollingReplacement(cluster);
  await cluster.simulation.run(async () => {
    await cluster.startAll();
    const client = cluster.client("client", {}, [cluster.address("n1")]);
    await client.execute("one");
    await members.replace("n1", true);
    await members.replace("n2");
    await members.replace("n3");
    for (let word = 2; word < 5; word++) {
      await cluster.simulation.sleep(6_000);
      assertEquals(await client.execute("more", { timeoutMs: 60_000 }), String(word));
    }
    await members.replace("n4");
    // All the servers that n1 knows about have now been removed.
    for (let word = 5; word < 8; word++) {
      assertEquals(await client.execute("more", { timeoutMs: 60_000 }), String(word));
      await cluster.simulation.sleep(6_000);
      await new MembersClient(members.addresses, cluster.platform()).lead();
    }
  }, { timeoutMs: 600_000 });
});

Deno.test("service client: while calls are waiting, the reason is reported once a second", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new LineCluster(simulation);
    const reports: string[] = [];
    const client = cluster.client("client", {
      onWaiting: ({ reason, detail }) => reports.push(`${reason}: ${detail}`),
    });
    const waiting = ["one", "two"].map((word) => client.execute(word, { timeoutMs: 60_000 }));
    await simulation.sleep(900);
    assertEquals(reports, []);
    await simulation.sleep(4_300);
    assertEquals(reports.length, 5);
    for (const text of reports) assert(/^unreachable: Cannot connect to 127\.0\.0\.1:700\d: /.test(text), text);
    await cluster.startAll();
    assertEquals(await Promise.all(waiting), ["1", "2"]);
    for (const id of cluster.ids) cluster.kill(id);
    await assertRejects(() => client.execute("three", { timeoutMs: 1_500 }), CallError);
    assertEquals(reports.length, 6);
  });
});

Deno.test("service client: many clients share one timer, each call times out at its own deadline, and no timer leaks", async () => {
  const clock = new ManualClock();
  const server = { nodeId: "n1", clusterId: "id", addresses: [] } as unknown as HelloReply;
  const connect = () =>
    Promise.resolve({ isOpen: true, server, version: 0, progressBytes: 0, call: () => () => {}, close() {} });
  const options = { network: new MemoryPlatform().network, clock, random: { next: () => 0 }, connect };
  const timeouts = Array.from({ length: 50 }, (_, at) => 150 + 7 * at);
  const took: number[] = [];
  for (const timeoutMs of timeouts) {
    const startMs = clock.monotonicMs();
    new ServiceClient(["127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"], protocol, options).execute("one", {
      timeoutMs,
    })
      .catch(() => took.push(clock.monotonicMs() - startMs));
    await clock.advance(1);
  }
  assertEquals(clock.pendingTimers, 1);
  await clock.advance(1_000);
  assertEquals(took, timeouts);
  assertEquals(clock.pendingTimers, 0);
});

Deno.test("service client: the calls and polls of the urgent client cause no reports of their own", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    let reports = 0;
    await using client = new LineCluster(simulation).client("client", { timeoutMs: 2_500, onWaiting: () => reports++ });
    client.urgentClient.wait("poll", { waitMs: 0 }).catch(() => {});
    await Promise.allSettled([client.execute("call"), client.urgentClient.execute("urgent")]);
    assertEquals(reports, 2);
  });
});

Deno.test("service client: a command is not sent if the process stalls beyond its deadline", async () => {
  await using cluster = await FakeCluster.start(1);
  await using clerk = cluster.clerk();
  await cluster.after(0, clerk.put("k", "in time"));
  const late = clerk.put("k", "late", { timeoutMs: 100 });
  // No timer fires during a stall, so the timeout scan has not seen the deadline pass.
  cluster.clock.stall(100);
  await assertRejects(() => late, Error, "no answer within 100 ms");
  await cluster.clock.advance(0);
  assertEquals(cluster.value("k"), "in time");
});
