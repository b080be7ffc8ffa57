/**
 * Tests that only one cluster is bootstrapped, even if two processes both run as the founder.
 *
 * The *founder* is the node that coordinates the bootstrap. As in Paxos, each attempt is a numbered *round*. The
 * founder first asks the other nodes to *promise* that they will reject earlier rounds. It then asks them to *hold*
 * (persist) the *draft*, which is the proposed initial configuration.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { emptyConfiguration, simpleConfiguration } from "../../../../raft/core/configuration.ts";
import { Bootstrap } from "../../../../raft/members/discovery/bootstrap.ts";
import { KnownCluster } from "../../../../raft/members/shared/known_cluster.ts";
import type { MemberReply } from "../../../../raft/members/shared/protocol.ts";
import { MemoryPlatform } from "../../../../raft/mod.ts";
import type { Draft, Round } from "../../../../raft/common/encoding/draft_codec.ts";
import { type Meta, MetaFile, readMeta, writeMeta } from "../../../../raft/storage/meta.ts";
import { at, type Flags, MembersWorld } from "../world.ts";

const names = ["n1", "n2", "n3"];

/**
 * A new node n2. Gives access to its bootstrap state in three forms: in memory, as reloaded by a restart, and on disk.
 */
interface NewNode {
  readonly node: Bootstrap;
  readonly restarted: () => Promise<Bootstrap>;
  /** Closes the node's directory, so that another process can open it. */
  readonly close: () => Promise<void>;
  readonly written: () => Promise<Meta>;
}

async function newNode(): Promise<NewNode> {
  const platform = new MemoryPlatform();
  const fileSystem = platform.fileSystem("n2");
  await fileSystem.prepare();
  const none = { clusterId: "", promised: null, draft: null, firstEntry: null, origin: null, successorId: "" };
  await writeMeta(fileSystem, { memberId: "n2#d1", clusterName: "balsa", ...none });
  const written = async (): Promise<Meta> => (await readMeta(fileSystem)).meta;
  const { network, clock, random } = platform;
  const peers = Object.fromEntries(names.map((name) => [name, at(7002)]));
  const partIn = (meta: MetaFile): Bootstrap =>
    new Bootstrap(
      new KnownCluster({
        stored: emptyConfiguration,
        meta,
        directory: "n2",
        peers,
        network,
        clock,
        random,
        version: 3,
        contacts: {},
        emit: undefined,
        addressSources: () => ({ listen: at(7002), bound: at(7002) }),
        electionTimeoutMs: 300,
        askTimeoutMs: 1_000,
      }),
    );
  const file = new MetaFile(fileSystem, await written());
  const restarted = async (): Promise<Bootstrap> => partIn(new MetaFile(fileSystem, await written()));
  return { node: partIn(file), restarted, close: () => file.close(), written };
}

function promise(node: Bootstrap, round: Round): Promise<MemberReply> {
  return node.promise({ kind: "promise", round, names }, true);
}

function draftOf(round: Round): Draft {
  return {
    round,
    clusterId: `of ${round.founder}`,
    configuration: simpleConfiguration([round.founder, "n2#d1", "n3#d2"]),
  };
}

function hold(node: Bootstrap, draft: Draft): Promise<MemberReply> {
  return node.hold({ kind: "hold", draft });
}

Deno.test("of two founders in the same round, the one with the greater id wins, even after a restart", async () => {
  const { node, restarted } = await newNode();
  const [first, second] = [{ number: 1, founder: "n1#d0" }, { number: 1, founder: "n1#d3" }];
  assertEquals((await promise(node, first)).kind, "promised");
  assertEquals((await promise(node, second)).kind, "promised");
  const again = await restarted();
  assertEquals(await hold(again, draftOf(first)), {
    kind: "refused",
    reason: "a later attempt is in progress",
    round: 1,
    leader: "",
  });
  assertEquals((await hold(again, draftOf(second))).kind, "done");
});

Deno.test("if a node gets a draft and a promise request for a later round concurrently, it either refuses the draft or returns the draft with its promise", async () => {
  const [first, second] = [{ number: 1, founder: "n1#d0" }, { number: 2, founder: "n1#d3" }];
  for (const isHeldFirst of [true, false]) {
    const { node } = await newNode();
    await promise(node, first);
    // Both requests arrive before either is answered.
    const draft = draftOf(first);
    const asked = isHeldFirst ? [hold(node, draft), promise(node, second)] : [promise(node, second), hold(node, draft)];
    const answers = await Promise.all(asked);
    const promised = answers.find((answer) => answer.kind === "promised");
    assert(promised?.kind === "promised", JSON.stringify(answers));
    assertEquals(promised.draft, isHeldFirst ? draft : null);
    assertEquals(answers.some(({ kind }) => kind === "refused"), !isHeldFirst);
  }
});

Deno.test("a process that has closed its directory no longer writes to it", async () => {
  const { node, close, written } = await newNode();
  const before = promise(node, { number: 1, founder: "n1#d0" });
  await close();
  assertEquals((await before).kind, "promised");
  // Another process may have promised a later round by now.
  await assertRejects(() => promise(node, { number: 2, founder: "n1#d0" }), Error, "closed");
  assertEquals((await written()).promised?.number, 1);
});

Deno.test("a node promises nothing if its --peers do not lead to the founder, or if the two nodes' --peers list different names", async () => {
  const { node, written } = await newNode();
  const round = { number: 1, founder: "n1#d0" };
  const elsewhere = await node.promise({ kind: "promise", round, names }, false);
  const differing = await node.promise({ kind: "promise", round, names: ["n1", "n2"] }, true);
  assertEquals([elsewhere.kind, differing.kind, (await written()).promised], ["refused", "refused", null]);
});

Deno.test("exactly one cluster is bootstrapped even if two processes run as n1, nodes die, and flags change", async () => {
  let bootstrappedLate = 0;
  for (let seed = 1; seed <= 40; seed++) {
    const world = new MembersWorld(seed);
    const random = world.simulation.random.stream("founders");
    const twin = "n1 twin";
    const addresses = { n1: world.peers.n1 ?? "", [twin]: at(7009) };
    const flagsOf = (machine: string, n1: string): Flags =>
      machine === twin ? world.flagsWith("n1", { n1: addresses[twin] ?? "" }) : world.flagsWith(machine, { n1 });
    const machines = ["n1", twin, "n2", "n3"];
    const restart = async (machine: string): Promise<void> => {
      world.kill(machine);
      await world.start(
        machine,
        flagsOf(machine, machine === "n1" ? addresses.n1 : random.pick(Object.values(addresses))),
      );
    };
    await world.simulation.run(async () => {
      await Promise.all(machines.map(restart));
      let mayLoseDisk = true;
      for (let event = random.between(1, 10); event > 0; event--) {
        await world.simulation.sleep(random.between(0, 400));
        const machine = random.pick(machines);
        if (mayLoseDisk && random.chance(0.2)) {
          mayLoseDisk = false;
          world.kill(machine);
          world.empty(machine);
        }
        await restart(machine);
      }
      if (world.ledClusters.size === 0) bootstrappedLate++;
      // The operator stops one of the two n1 processes and keeps the one that is a member. The stopped process either
      // is in no cluster or has been replaced.
      const progress = (machine: string): number => world.status(machine)?.lastApplied ?? -1;
      const [latest = ""] = machines.toSorted((one, other) => progress(other) - progress(one));
      const { voters } = world.configuration(latest);
      const { clusterId = "", memberId = "" } = world.status(twin) ?? {};
      const isMember = clusterId !== "" && (voters.length === 0 || voters.includes(memberId));
      const [stays = "", goes = ""] = isMember ? [twin, "n1"] : ["n1", twin];
      world.kill(goes);
      for (const machine of [stays, "n2", "n3"]) {
        world.kill(machine);
        await world.start(machine, flagsOf(machine, addresses[stays as "n1"]));
      }
      await world.until("a leader", () => world.leader() !== null);
      await using clerk = world.clerk([stays, "n2", "n3"]);
      await clerk.put("color", "blue");
      assertEquals(world.ledClusters.size, 1, `seed ${seed}`);
    });
  }
  assert(bootstrappedLate > 10 && bootstrappedLate < 30, `bootstrapped late in ${bootstrappedLate} of 40 worlds`);
});
