/** What a call of a `MembersClient` says about its outcome. */
import { assertEquals, assertRejects } from "@std/assert";
import { MembersClient, MembersError } from "../../../../mod.ts";
import type { Network } from "../../../../raft/common/ports/network.ts";
import { transferLeadership } from "../../../../raft/members/client/change_calls.ts";
import type { LeaderDialler } from "../../../../raft/members/client/leader_dialler.ts";
import { finishUpgrade } from "../../../../raft/members/client/upgrade.ts";
import type { MemberReply } from "../../../../raft/members/shared/protocol.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { currentVersion, minWireVersion } from "../../../../raft/core/version.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";
import { slow } from "../../../support/slow.ts";

slow.test("members: after an abort, no call of a used client dials", async () => {
  using simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation, { onEvent() {} });
  await simulation.run(async () => {
    await cluster.startAll();
    const platform = cluster.platform();
    let dials = 0;
    const network: Network = {
      listen: (...all) => platform.network.listen(...all),
      connect: (...all) => (dials++, platform.network.connect(...all)),
    };
    const stop = new AbortController();
    const members = new MembersClient(cluster.addresses, { ...platform, network, signal: stop.signal });
    await members.list();
    stop.abort(new Error("enough"));
    dials = 0;
    const calls = [members.remove("n3"), members.lead(), members.finishUpgrade(), members.list()];
    for (const outcome of await Promise.allSettled(calls)) {
      assertEquals(outcome, { status: "rejected", reason: stop.signal.reason });
    }
    assertEquals(dials, 0);
  });
});

Deno.test("members: remove() resolves when the member has left", async () => {
  using simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation, { onEvent() {} });
  await simulation.run(async () => {
    await cluster.startAll();
    const members = new MembersClient(cluster.addresses, { ...cluster.platform(), timeoutMs: 3_000 });
    await members.remove("n3");
    assertEquals((await members.list()).members.map(({ name }) => name), ["n1", "n2"]);
  });
});

const refused: MemberReply = { kind: "refused", reason: "no", round: 0, leader: "" };
const busy: MemberReply = { kind: "busy", reason: "later" };
const calls = {
  lead: (dialler: LeaderDialler) => transferLeadership(dialler, "n2"),
  finishUpgrade,
};

/** Runs a call against a leader that gives these replies to its changes. Null stands for a lost one. */
async function outcomeOf(
  call: (dialler: LeaderDialler) => Promise<unknown>,
  replies: (MemberReply | null)[],
): Promise<MembersError["outcome"]> {
  using simulation = new Simulation({ seed: 1 });
  const configuration = { version: minWireVersion, addresses: new Map([["n1#a", "n1:1"]]) };
  const node = {
    hello: { nodeId: "n1#a", version: currentVersion },
    about: () => Promise.resolve({ configuration, waiting: "", progress: [] }),
    request({ kind }: { kind: string }) {
      const reply = kind === "delay" || replies.length === 0 ? busy : replies.shift();
      return reply ? Promise.resolve(reply) : Promise.reject(new Error("it did not reply in time"));
    },
    [Symbol.dispose]() {},
  };
  const dialler = { options: { clock: simulation.clock, timeoutMs: 500 }, leader: () => Promise.resolve({ node }) };
  const error = await simulation.run(() => assertRejects(() => call(dialler as never), MembersError));
  return error.outcome;
}

for (const [name, call] of Object.entries(calls)) {
  Deno.test(`members: the outcome of ${name}() is unknown once an attempt was not answered`, async () => {
    assertEquals(await outcomeOf(call, [busy, refused]), "notDone");
    assertEquals(await outcomeOf(call, [busy]), "notDone");
    assertEquals(await outcomeOf(call, [null, refused]), "unknown");
    assertEquals(await outcomeOf(call, [null, busy]), "unknown");
  });
}

Deno.test("members: a call that is aborted after it has reached the leader requests no change", async () => {
  const stop = new AbortController();
  const requests: unknown[] = [];
  const node = { hello: {}, request: (request: unknown) => requests.push(request), [Symbol.dispose]() {} };
  const leader = () => (stop.abort(new Error("enough")), Promise.resolve({ node }));
  const dialler = { options: { clock: { monotonicMs: () => 0 }, signal: stop.signal }, leader };
  await assertRejects(() => transferLeadership(dialler as never, "n2"), Error, "enough");
  assertEquals(requests, []);
});

Deno.test("members: a client outlives the only node that it was given", async () => {
  using simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation, { onEvent() {} });
  await simulation.run(async () => {
    await cluster.startAll();
    await cluster.until("a leader", () => cluster.leader() !== null);
    const follower = cluster.ids.find((id) => id !== cluster.leader()) ?? "";
    const members = new MembersClient([cluster.address(follower)], { ...cluster.platform(), timeoutMs: 3_000 });
    await members.list();
    simulation.network.disconnect(follower);
    assertEquals((await members.list()).members.length, 3);
  });
});

Deno.test("members: finishUpgrade() names a leader that is older than another member, and sends nothing", async () => {
  using simulation = new Simulation({ seed: 1 });
  const requests: unknown[] = [];
  const configuration = { version: minWireVersion, addresses: new Map([["n1#a", "n1:1"], ["n2#b", "n2:1"]]) };
  const nodeOf = (nodeId: string, version: number) => ({
    hello: { nodeId, version },
    about: () => Promise.resolve({ configuration, waiting: "", progress: [] }),
    request: (request: unknown) => (requests.push(request), Promise.resolve(refused)),
    [Symbol.dispose]() {},
  });
  const dialler = {
    options: { clock: simulation.clock, timeoutMs: 500 },
    leader: () => Promise.resolve({ node: nodeOf("n1#a", minWireVersion) }),
    member: () => Promise.resolve(nodeOf("n2#b", currentVersion)),
  };
  await simulation.run(() =>
    assertRejects(() => finishUpgrade(dialler as never), MembersError, `n1 runs version ${minWireVersion}`)
  );
  assertEquals(requests, []);
});
