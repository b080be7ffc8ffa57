/** A moved shard keeps its remaining times, whatever the groups' clocks; see `hosted_shard.ts`. */
import { assert, assertEquals } from "@std/assert";
import type { Operation } from "../../../../kv/operations/mod.ts";
import type { GroupCommand } from "../../../../kv/shards/commands.ts";
import { firstConfiguration } from "../../../../kv/shards/config.ts";
import type { ShardGroupMachine } from "../../../../kv/shards/machine/machine.ts";
import { groupSlices } from "../../../../kv/shards/machine/snapshot.ts";
import { firstVersions } from "../../../../kv/legacy/versions.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { configuration, configureAll, Group, transfer } from "../some_groups.ts";

const hourMs = 3_600_000;
const startMs = 1_800_000_000_000;
const before = firstVersions.hasShardTime - 1;

/** A group whose cluster time changes only when the test says so. */
class TimedGroup extends Group {
  timeMs: number;

  constructor(id: number, version: number, skewMs: number) {
    super(id, version);
    this.timeMs = startMs + skewMs;
    if (!this.machine.state.keepsVersions) this.run({ kind: "versions", above: 0 });
  }

  override get clusterTimeMs(): number {
    return this.timeMs ?? 0;
  }

  switchTo(version: number): void {
    this.machine.usesVersion(version, this.timeMs);
  }

  execute(operation: Operation): unknown {
    const result = this.run({ kind: "shard", shard: 0, command: { kind: "plain", commands: [operation] } });
    assert(result.kind === "results");
    return result.results[0];
  }

  /** Lets time pass, and returns what is alive then. */
  aliveAfter(ms: number): string[] {
    this.timeMs += ms;
    this.execute({ kind: "expireLeases" });
    const { live, locks, leases, clusterTimeMs } = this.machine.state.serving.get(0)!.store.state;
    return [
      ...live.read("ttl").version > 0 ? ["ttl"] : [],
      ...locks.held("lock", clusterTimeMs) ? ["lock"] : [],
      ...leases.size > 0 ? ["lease"] : [],
    ];
  }
}

const all = ["ttl", "lock", "lease"];

/** Returns two groups. The first has a shard whose TTL, lock and lease have 6 s left. */
function twoGroups(versions: readonly [number, number], skewMs: number): [TimedGroup, TimedGroup] {
  const one = new TimedGroup(1, versions[0], 0);
  const two = new TimedGroup(2, versions[1], skewMs);
  configureAll([one, two], firstConfiguration(1), configuration(1, 1));
  one.execute({ kind: "putWithTtl", key: "ttl", value: "v", ttlMs: 10_000 });
  one.execute({ kind: "acquireLock", name: "lock", leaseMs: 10_000 });
  one.execute({ kind: "grantLease", ttlMs: 10_000 });
  one.timeMs += 4_000;
  return [one, two];
}

function move(from: Group, to: Group, number: number): void {
  configureAll([from, to], configuration(number, to.machine.group));
  transfer(from, to, 0, number);
}

function assertEndsIn(group: TimedGroup, ms: number): void {
  assertEquals(group.machine.nextExpiryMs(group.timeMs), group.timeMs + ms);
  assertEquals([group.aliveAfter(ms - 1), group.aliveAfter(1)], [all, []]);
}

for (const skewMs of [8 * hourMs, -8 * hourMs]) {
  for (const version of [before, currentVersion]) {
    Deno.test(`shard time: a move from version ${version} to a clock ${skewMs} ms off keeps the remaining times`, () => {
      const [one, two] = twoGroups([version, currentVersion], skewMs);
      const session = one.openSession(0);
      const result = one.append(0, session, 1, "once");
      move(one, two, 2);
      assertEquals([two.append(0, session, 1, "once"), two.value(0)], [result, "once"]);
      assertEndsIn(two, 6_000);
    });
  }

  Deno.test(`shard time: what has expired stays expired at a clock ${skewMs} ms off`, () => {
    const [one, two] = twoGroups([currentVersion, currentVersion], skewMs);
    one.timeMs += 6_000;
    move(one, two, 2);
    assertEquals(two.aliveAfter(0), []);
  });

  Deno.test(`shard time: an offset of ${-skewMs} ms survives a snapshot, a clock jump and the move back`, async () => {
    const [one, two] = twoGroups([currentVersion, currentVersion], skewMs);
    move(one, two, 2);
    await two.machine.restore(ReadableStream.from([...copiesOf(two.machine)]));
    two.switchTo(currentVersion);
    // Only the TTL counts the jump.
    two.machine.timeStepped(two.timeMs + 1_000, two.timeMs += 3_000);
    move(two, one, 3);
    assertEquals([2_999, 1, 1_999, 1].map((ms) => one.aliveAfter(ms).length), [3, 2, 2, 0]);
  });
}

function* copiesOf({ group, state }: ShardGroupMachine): Iterable<Uint8Array> {
  for (const slice of groupSlices(group, state)) yield slice.slice();
}

Deno.test("shard time: a shard that stands still at version 10 goes on at the switch", () => {
  const [one, two] = twoGroups([before, before], -hourMs);
  move(one, two, 2);
  assertEquals(two.aliveAfter(60_000), all);
  two.switchTo(currentVersion);
  assertEndsIn(two, 6_000);
});

Deno.test("shard time: a switch changes no frozen copy, and the receiver may switch between two chunks", () => {
  const [one, two] = twoGroups([before, before], hourMs);
  configureAll([one, two], configuration(2, 2));
  const chunks = one.chunks(2, 0, 2, 16);
  one.switchTo(currentVersion);
  assertEquals(one.chunks(2, 0, 2, 16), chunks);
  for (const chunk of chunks) {
    if (chunk.isLast) two.switchTo(currentVersion);
    assertEquals(two.run({ kind: "install", chunk }).kind, "accepted");
  }
  assertEndsIn(two, 6_000);
});

Deno.test("shard time: a copy that was frozen at version 11 goes only to a group at that version", async () => {
  const [one, two] = twoGroups([currentVersion, before], hourMs);
  configureAll([one, two], configuration(2, 2));
  await one.machine.restore(ReadableStream.from([...copiesOf(one.machine)]));
  const install: GroupCommand = { kind: "install", chunk: one.chunks(2, 0, 2, 1_000)[0]! };
  assertEquals(two.run(install), { kind: "refused", reason: "damaged" });
  two.switchTo(currentVersion);
  assertEquals(two.run(install).kind, "accepted");
  assertEndsIn(two, 6_000);
});

Deno.test("shard time: a recovery at version 11 marks a copy that was frozen before, and has no next owner", () => {
  const [one] = twoGroups([before, before], 0);
  configureAll([one], { ...configuration(2, 0), groups: {}, abandoned: [1] });
  one.switchTo(currentVersion);
  const { placement } = one.machine.state.frozen.get("0/2")!.hosted.store;
  assertEquals(placement.isMarked, false);
  one.machine.recovered(one.timeMs);
  assertEquals(placement.isMarked, true);
});
