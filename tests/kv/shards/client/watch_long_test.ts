/**
 * Watches across shards, in virtual time: no change is repeated and every gap is reported, even across moves and data
 * loss.
 */
import { assert, assertEquals, assertRejects, assertThrows } from "@std/assert";
import { ClerkError, CompactedError } from "../../../../kv/client/errors.ts";
import type { Watch, WatchEvent } from "../../../../kv/client/watches/watch.ts";
import { shardOf } from "../../../../kv/shards/config.ts";
import { inWorld, numberOf } from "../in_world.ts";

/** Returns the next events as short strings. */
async function nextEvents(watch: Watch, count: number): Promise<string[]> {
  const events: string[] = [];
  while (events.length < count) events.push(textOf((await watch.next()).value));
  return events;
}

function textOf(event: WatchEvent | undefined): string {
  switch (event?.kind) {
    case "put":
      return `${event.key}=${event.value}`;
    case "delete":
      return `${event.key} deleted`;
    case "snapshot":
      return `[${event.entries.map(({ key, value }) => `${key}=${value}`).join(" ")}]`;
    default:
      return "the end";
  }
}

Deno.test("shards: a watch of a key follows its shard without a gap, while other keys are being written", async () => {
  await inWorld({ groups: [1, 2], shardCount: 1 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    const clerk = world.clerk();
    const watch = world.clerk().watch({ key: "watched" });
    await watch.started;
    let isDone = false;
    const noise = (async () => {
      for (let turn = 0; !isDone; turn++) await clerk.put("other", `${turn}`);
    })();
    const events: string[] = [];
    for (const [turn, group] of [2, 1, 2].entries()) {
      await clerk.put("watched", `before ${turn}`);
      events.push(...await nextEvents(watch, 1));
      const next = nextEvents(watch, 1);
      // The watch now waits at the server.
      await simulation.sleep(100);
      await controller.move(0, group);
      await simulation.sleep(500);
      await clerk.put("watched", `after ${turn}`);
      events.push(...await next);
    }
    isDone = true;
    await noise;
    const expected = [0, 1, 2].flatMap((turn) => [`watched=before ${turn}`, `watched=after ${turn}`]);
    assertEquals(events, expected);
    await clerk.delete("watched");
    assertEquals(await nextEvents(watch, 1), ["watched deleted"]);
  });
});

Deno.test("shards: a watch of a constantly changing key misses nothing while its shard moves back and forth", async () => {
  await inWorld({ groups: [1, 2], shardCount: 1 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    const clerk = world.clerk();
    const watches = [{ key: "count" }, { prefix: "" }].map((target) => world.clerk().watch(target));
    await Promise.all(watches.map(({ started }) => started));
    let isDone = false;
    const counts = Promise.all(Array.from({ length: 2 }, async () => {
      while (!isDone) await clerk.increment("count");
    }));
    const seen = watches.map(async (watch) => {
      let last = 0;
      for await (const event of watch) {
        assertEquals(event.kind === "put" && event.version, ++last);
        if (isDone && event.kind === "put" && event.value === await clerk.get("count")) return last;
      }
      return 0;
    });
    for (const group of [2, 1, 2, 1, 2]) {
      await controller.move(0, group);
      await simulation.sleep(500);
    }
    isDone = true;
    await counts;
    await clerk.increment("count");
    const [one = 0, all] = await Promise.all(seen);
    assertEquals([one > 300, one], [true, all]);
  });
});

Deno.test("shards: a watch whose consumer is busy during a move misses nothing", async () => {
  await inWorld({ groups: [1, 2], shardCount: 1, servers: 1 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    const clerk = world.clerk();
    const watches = [clerk.watch({ key: "a" }), world.clerk().watch({ prefix: "b" })] as const;
    await Promise.all(watches.map(({ started }) => started));
    await clerk.put("b", "1");
    await world.settled(numberOf(await controller.move(0, 2)), [1, 2]);
    await simulation.sleep(30_000);
    await clerk.put("a", "2");
    await clerk.put("b", "2");
    assertEquals([await nextEvents(watches[0], 1), await nextEvents(watches[1], 2)], [["a=2"], ["b=1", "b=2"]]);
  });
});

Deno.test("shards: a watch that has missed changes because of a move fails, or yields a snapshot", async () => {
  await inWorld({ groups: [1, 2], shardCount: 1, servers: 1 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const clerk = world.clerk();
    const strict = clerk.watch({ key: "a" });
    const lenient = clerk.watch({ prefix: "" }, { snapshot: "ifCompacted" });
    const following = clerk.follow("a");
    await Promise.all([strict.started, lenient.started, following.next()]);
    await clerk.put("a", "1");
    await clerk.put("b", "1");
    await controller.join(world.groups(2));
    await controller.move(0, 2);
    await controller.settled();
    // The former owner keeps the history for a minute.
    await simulation.sleep(62_000);
    const { code, firstIndex } = await assertRejects(() => strict.next(), CompactedError);
    assertEquals([code, firstIndex > 1], ["compacted", true]);
    assertEquals(await nextEvents(lenient, 1), ["[a=1 b=1]"]);
    assertEquals((await following.next()).value, { value: "1", version: 1 });
    await clerk.put("a", "2");
    assertEquals(await nextEvents(lenient, 1), ["a=2"]);
    assertEquals((await following.next()).value, { value: "2", version: 2 });
    await clerk.transaction({ then: [{ kind: "put", key: "a", value: "3" }, { kind: "delete", key: "b" }] });
    const from = clerk.watch({ key: "a" }, { fromIndex: firstIndex });
    assertEquals(await nextEvents(from, 2), ["a=2", "a=3"]);
  });
});

Deno.test("shards: a watch of a prefix covers all shards, and yields a single snapshot of all matching keys", async () => {
  await inWorld({ groups: [1, 2], servers: 1 }, async (world) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const clerk = world.clerk();
    const keys = Array.from({ length: 20 }, (_, at) => `k${at + 10}`);
    for (const key of keys) await clerk.put(key, "1");
    await clerk.put("other", "1");
    const watch = clerk.watch({ prefix: "k" }, { snapshot: "first" });
    assertEquals(await nextEvents(watch, 1), [`[${keys.map((key) => `${key}=1`).join(" ")}]`]);
    const number = numberOf(await controller.join(world.groups(2)));
    await world.settled(number, [1, 2]);
    await Promise.all([...keys, "other"].map((key) => clerk.put(key, "2")));
    assertEquals((await nextEvents(watch, keys.length)).sort(), keys.map((key) => `${key}=2`));
    for (const value of ["3", "4", "5"]) await clerk.put("k11", value);
    assertEquals(await nextEvents(watch, 3), ["k11=3", "k11=4", "k11=5"]);
    const waiting = watch.next();
    await watch.return();
    assertEquals((await waiting).done, true);
    const { code } = assertThrows(() => clerk.watch({ prefix: "k" }, { fromIndex: 7 }), ClerkError);
    assertEquals(code, "invalid");
    const closed = clerk.watch({ prefix: "k" }).next();
    await clerk.close();
    assertEquals((await assertRejects(() => closed, ClerkError)).code, "closed");
  });
});

Deno.test("shards: when a group is given up, watches of its keys fail or yield a snapshot", async () => {
  await inWorld({ groups: [1, 2], shardCount: 2 }, async (world) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const clerk = world.clerk();
    const keys = ["a", "b"];
    for (const key of keys) await clerk.put(key, "old");
    await controller.join(world.groups(2));
    await controller.settled();
    for (const key of keys) await clerk.put(key, "new");
    const strict = keys.map((key) => clerk.watch({ key }));
    const all = clerk.watch({ prefix: "" }, { snapshot: "first" });
    await Promise.all(strict.map(({ started }) => started));
    assertEquals(await nextEvents(all, 1), ["[a=new b=new]"]);
    for (const name of world.namesOf(2)) world.kill(name);
    const { shards } = await clerk.configuration();
    const liveKey = keys.find((key) => shards[shardOf(key, shards.length)] === 1) ?? "";
    await clerk.put(liveKey, "newer");
    assertEquals(await nextEvents(all, 1), [`${liveKey}=newer`], "a dead group blocks only its own keys");
    const lost = all.next();
    await controller.giveUp(2);
    await controller.settled();
    assertEquals(textOf((await lost).value), `[${liveKey}=newer]`);
    const [kept, gone] = liveKey === "a" ? strict : strict.toReversed();
    await assertRejects(async () => await gone?.next(), CompactedError);
    assertEquals(textOf((await kept?.next())?.value), `${liveKey}=newer`);
  });
});

Deno.test("shards: writes are not queued behind thousands of watches", async () => {
  await inWorld({ groups: [1], shardCount: 256 }, async (world, simulation) => {
    await world.controller().join(world.groups(1));
    const clerk = world.clerk();
    // Each watch sends a query to each shard, so 17 watches exceed the limit of 4,096 requests in flight per
    // connection.
    const watches = Array.from({ length: 17 }, (_, n) => clerk.watch({ prefix: `${n}/` }));
    await Promise.all(watches.map(({ started }) => started));
    const next = watches.map((watch) => watch.next());
    await simulation.sleep(1_000);
    const startMs = simulation.nowMs;
    for (let n = 0; n < 10; n++) await clerk.put(`${n}/key`, "");
    const tookMs = simulation.nowMs - startMs;
    assert(tookMs < 250, `${tookMs} ms`);
    assertEquals(
      (await Promise.all(next.slice(0, 10))).map(({ value }) => textOf(value)),
      [...Array(10).keys()].map((n) => `${n}/key=`),
    );
  });
});

Deno.test("shards: an idle prefix watch costs as many bytes and messages with 256 shards as with 4", async () => {
  const costOf = async (shardCount: number): Promise<{ messages: number; bytes: number }> => {
    const cost = { messages: 0, bytes: 0 };
    await inWorld({ groups: [1, 2], servers: 1, shardCount, maxRaftState: 2 ** 20 }, async (world, simulation) => {
      await world.controller().join(world.groups(1, 2));
      const watch = world.clerk().watch({ prefix: "k" });
      const watcher = world.clientNames.at(-1);
      const event = watch.next();
      await watch.started;
      await simulation.sleep(6_000);
      simulation.network.intercept(({ from, to, bytes }) => {
        if (from !== watcher && to !== watcher) return null;
        cost.messages++;
        cost.bytes += bytes.length;
        return null;
      });
      await simulation.sleep(20_000);
      simulation.network.intercept(null);
      await world.clerk().put("k", "");
      assertEquals((await event).value?.kind, "put");
    });
    return cost;
  };
  const [few, many] = [await costOf(4), await costOf(256)];
  assertEquals(many.messages, few.messages);
  assert(many.bytes < 1.25 * few.bytes, `${many.bytes} bytes against ${few.bytes}`);
});

Deno.test("shards: a prefix watch downloads a large change once, also if that outlasts its poll", async () => {
  await inWorld({ groups: [1], servers: 1, shardCount: 2, maxRaftState: 2 ** 30 }, async (world, simulation) => {
    await world.controller().join(world.groups(1));
    const watch = world.clerk().watch({ prefix: "" });
    const [server = "", watcher = ""] = [...world.namesOf(1), world.clientNames.at(-1)];
    const event = watch.next();
    await watch.started;
    simulation.network.setLinkBandwidth(server, watcher, 160_000);
    await simulation.sleep(1_000);
    await world.clerk().put("a", "x".repeat(1_000_000));
    await event;
    assert(simulation.network.bytesSent(server, watcher) < 1_100_000);
  }, { framing: false });
});

Deno.test("shards: a watch whose consumer has paused during a move does not displace the others' poll", async () => {
  await inWorld({ groups: [1, 2], servers: 1, shardCount: 2, maxRaftState: 2 ** 20 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const [clerk, watcher] = [world.clerk(), world.clientNames.at(-1)];
    const [prompt, paused] = [clerk.watch({ prefix: "" }), clerk.watch({ prefix: "" })];
    await Promise.all([prompt.started, paused.started]);
    const events = [nextEvents(prompt, 1)];
    await controller.join(world.groups(2));
    await world.settled(numberOf(await controller.leave([1])), [1, 2]);
    await simulation.sleep(6_000); // The prompt watch's own polls end, and it joins the set of group 2.
    let requests = 0;
    simulation.network.intercept(({ from }) => {
      if (from === watcher) requests++;
      return null;
    });
    events.push(nextEvents(paused, 1));
    await simulation.sleep(500);
    assert(requests < 10, `${requests} requests`);
    await world.clerk().put("a", "1");
    assertEquals(await Promise.all(events), [["a=1"], ["a=1"]]);
  });
});
