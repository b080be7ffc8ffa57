/** A shard whose time is ahead of its group's is reported, for as long as that lasts, and a healthy store is not. */
import { assertEquals, assertMatch } from "@std/assert";
import { stub } from "@std/testing/mock";
import { ShardController } from "../../../kv/mod.ts";
import { currentStalls } from "../../../kv/shards/client/stall_checks.ts";
import { groupTimesFromReply, groupTimesReply } from "../../../kv/shards/protocol.ts";
import { GroupService } from "../../../kv/shards/server/service.ts";
import { stallOf, stallText } from "../../../kv/shards/stalls.ts";
import { forgetWarnings } from "../../../raft/common/arguments.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { refusalReply } from "../../../raft/wire/reply.ts";
import type { ShardedWorld, ShardedWorldOptions } from "../../support/sharded_world.ts";
import { slow } from "../../support/slow.ts";
import { inWorld, numberOf } from "./in_world.ts";

const hourMs = 3_600_000;

/** A store whose two shards start in group 1. Group 2 has not joined. */
class Scene {
  /** What the controller's clients have printed. */
  readonly printed: string[] = [];
  #operators = 0;

  constructor(readonly world: ShardedWorld, readonly simulation: Simulation) {}

  /** The warnings of the servers. */
  get warnings(): string[] {
    return this.world.warnings.filter(({ event }) => event === "shardTimeAhead").map(({ message }) => message);
  }

  jumpClocks(group: number, byMs: number): void {
    for (const name of this.world.namesOf(group)) this.simulation.process(name).time.jumpWall(byMs);
  }

  /** Leaves a group's cluster time ahead of its clocks, which are right again. */
  async runAhead(group: number, byMs: number): Promise<void> {
    this.jumpClocks(group, byMs);
    await this.simulation.sleep(3_000);
    // One key for each shard.
    for (const key of ["a", "b"]) await this.world.clerk().put(key, "v");
    this.jumpClocks(group, -byMs);
    await this.simulation.sleep(3_000);
  }

  /** Group 2 joins, and gets shard 1. */
  async join(): Promise<void> {
    const controller = this.world.controller();
    await controller.settled(numberOf(await controller.join(this.world.groups(2))));
  }

  async move(shard: number, group: number): Promise<void> {
    const controller = this.world.controller();
    await controller.settled(numberOf(await controller.move(shard, group)));
  }

  /** What `shards status` finds, as `[group, shards, minutes]`. */
  async stalls(): Promise<unknown[]> {
    const { network, clock } = this.simulation.process(`operator ${++this.#operators}`).start();
    const configuration = await this.world.controller().query();
    const stalls = await currentStalls(configuration!, { network, clock, timeoutMs: 1_000 });
    return stalls.map(({ group, shards, remainingMs }) => [group, shards, Math.round(remainingMs / 60_000)]);
  }

  /** Asserts that nobody reports anything more, for longer than the interval of the warnings. */
  async assertSilent(): Promise<void> {
    const { length } = this.warnings;
    assertEquals(await this.stalls(), []);
    await this.simulation.sleep(61_000);
    assertEquals(this.warnings.slice(length), []);
  }

  async assertNeverReported(): Promise<void> {
    assertEquals([this.printed, this.warnings, await this.stalls()], [[], [], []]);
  }
}

function test(name: string, options: Partial<ShardedWorldOptions>, run: (scene: Scene) => Promise<void>): void {
  slow.test(`stalled shards: ${name}`, () =>
    inWorld({ groups: [1, 2], servers: 1, shardCount: 2, ...options }, async (world, simulation) => {
      const scene = new Scene(world, simulation);
      forgetWarnings();
      using _warn = stub(console, "warn", (line: string) => void scene.printed.push(line));
      const controller = world.controller();
      await controller.settled(numberOf(await controller.join(world.groups(1))));
      await run(scene);
    }));
}

const eightHours = /In group 2, the locks, leases and TTLs of shard 1 will stand still for 8\.0 hours/;

test(
  "the move, the receiver and the status report a former owner's lead, until the shard moves back",
  {},
  async (scene) => {
    await scene.runAhead(1, 8 * hourMs);
    await scene.assertNeverReported();
    await scene.join();
    assertEquals([scene.printed.length, scene.warnings.length], [1, 1]);
    assertMatch(scene.printed.join(), eightHours);
    assertMatch(scene.warnings.join(), eightHours);
    assertEquals(await scene.stalls(), [[2, [1], 480]]);
    await scene.simulation.sleep(61_000);
    assertEquals([scene.warnings.length, await scene.stalls()], [2, [[2, [1], 479]]]);

    await scene.move(1, 1);
    assertEquals(scene.printed.length, 1);
    await scene.assertSilent();
  },
);

test("the reported time is how long a TTL stands still, and the reports end with it", {}, async (scene) => {
  await scene.runAhead(1, 30_000);
  await scene.join();
  await scene.move(0, 2);
  const [, seconds] = /shard 0 will stand still for (\d+) s/.exec(scene.printed.join()) ?? [];
  const clerk = scene.world.clerk();
  await clerk.put("cached", "v", { ttlMs: 100 });
  await scene.simulation.sleep(1000 * Number(seconds) - 2_000);
  assertEquals(await clerk.get("cached"), "v");
  await scene.simulation.sleep(4_000);
  assertEquals(await clerk.get("cached"), "");
  await scene.assertSilent();
});

test("a receiver whose clocks are behind is reported until they are corrected", {}, async (scene) => {
  // Its cluster time is behind only if its clocks have been so from the start.
  scene.jumpClocks(2, -8 * hourMs);
  scene.world.wipe(2);
  await scene.join();
  assertMatch(scene.printed.join(), eightHours);
  assertEquals(await scene.stalls(), [[2, [1], 480]]);
  scene.jumpClocks(2, 8 * hourMs);
  await scene.assertSilent();
});

test(
  "a shard takes its lead along from a healthy group, unlike its neighbour",
  { groups: [1, 2, 3] },
  async (scene) => {
    await scene.join();
    await scene.world.controller().join(scene.world.groups(3));
    await scene.runAhead(2, 8 * hourMs);
    await scene.move(1, 1);
    assertEquals([scene.printed.length, await scene.stalls()], [1, [[1, [1], 480]]]);
    await scene.move(0, 3);
    assertEquals(scene.printed.length, 1);
    await scene.move(1, 3);
    assertMatch(scene.printed[1] ?? "", /In group 3, .* of shard 1 will stand still for 8\.0 hours/);
  },
);

test("only the leader warns, and so does its successor", { servers: 3 }, async (scene) => {
  const { world, simulation } = scene;
  await scene.runAhead(1, 8 * hourMs);
  await scene.join();
  assertEquals(scene.warnings.length, 1);
  world.kill(world.leaderOf(2)!);
  await simulation.sleep(5_000);
  assertEquals([scene.warnings.length, await scene.stalls()], [2, [[2, [1], 480]]]);
});

test("a server that has missed the shard's arrival does not hide it", { servers: 3 }, async (scene) => {
  const { world } = scene;
  await scene.runAhead(1, 8 * hourMs);
  const follower = world.namesOf(2).find((name) => name !== world.leaderOf(2))!;
  world.cutOff([follower], world.namesOf(2).filter((name) => name !== follower));
  await scene.join();
  assertEquals(await scene.stalls(), [[2, [1], 480]]);
});

test("silent with ordinary skew, one wrong clock in each group, and idle groups", { servers: 3 }, async (scene) => {
  const { world, simulation } = scene;
  scene.jumpClocks(1, 3_000);
  simulation.process(world.leaderOf(1)!).time.jumpWall(hourMs);
  await simulation.sleep(20_000);
  simulation.process(world.leaderOf(2)!).time.jumpWall(-hourMs);
  await world.clerk().put("k", "v");
  await scene.join();
  await simulation.sleep(20_000);
  await scene.move(1, 1);
  await scene.assertNeverReported();
});

test("silent if the former owner answers much later than the receiver", {}, async (scene) => {
  const { world, simulation } = scene;
  await scene.join();
  const { network, clock, random } = simulation.process("far").start();
  simulation.network.setLinkLatency("far", "g1-1", { minMs: 4_000, maxMs: 4_000 });
  const options = { network, clock, random, attemptTimeoutMs: 20_000, timeoutMs: Infinity };
  const controller = new ShardController(world.controllers, options);
  await world.controller().settled(numberOf(await controller.move(0, 2)));
  await scene.assertNeverReported();
});

test("a shard that has not yet reached its owner can be moved on", { groups: [1, 2, 3] }, async (scene) => {
  const { world } = scene;
  await scene.join();
  const controller = world.controller();
  await controller.settled(numberOf(await controller.join(world.groups(3))));
  world.kill("g1-1");
  numberOf(await controller.move(0, 2));
  numberOf(await controller.move(0, 3));
  assertEquals(scene.printed.filter((line) => !line.includes("without an answer from group 1")), []);
});

test("servers of earlier releases, which refuse the request, do not hold up a move", {}, async (scene) => {
  const { handle } = GroupService.prototype;
  using _old = stub(GroupService.prototype, "handle", function (this: GroupService, request, respond, ...rest) {
    if (request.kind !== "groupTimes") return handle.call(this, request, respond, ...rest);
    respond(refusalReply({ kind: "badRequest", message: "method 24 is unknown to a server of a shard group" }));
  });
  await scene.runAhead(1, 8 * hourMs);
  await scene.join();
  assertEquals([scene.printed, await scene.stalls()], [[], []]);
});

Deno.test("stalled shards: a lead of up to 5 s is tolerated, and the longest one is reported", () => {
  const shards = [5_000, 5_001, -hourMs, 9_000].map((leadMs, at) => ({ shard: 9 - at, timeMs: hourMs + leadMs }));
  assertEquals(stallOf(2, hourMs, shards), { group: 2, shards: [6, 8], remainingMs: 9_000 });
  assertEquals(stallOf(2, hourMs + 4_000, shards), null);
});

Deno.test("stalled shards: the message names a few shards, and the duration in a fitting unit", () => {
  const textOf = (remainingMs: number): string => stallText({ group: 2, shards: [0, 1, 2, 3, 4], remainingMs });
  assertMatch(textOf(6_400), /of 5 shards \(0, 1, 2, 3, …\) will stand still for up to 6 s,/);
  assertMatch(textOf(hourMs), / 60 minutes,/);
  assertMatch(textOf(60 * hourMs), / 2\.5 days,/);
});

Deno.test("stalled shards: the times are encoded as documented, and any other reply counts as none", () => {
  const times = { lastApplied: 7, timeMs: 1_800_000_000_000, shards: [{ shard: 3, timeMs: 1_800_000_000_001 }] };
  assertEquals(groupTimesReply(times), [0, [7, 1_800_000_000_000, [[3, 1_800_000_000_001]]]]);
  assertEquals(groupTimesFromReply(groupTimesReply(times)), times);
  for (const reply of [null, [0], [0, [7]], [0, [7, "now", []]]]) assertEquals(groupTimesFromReply(reply), null);
});
