/**
 * Scripted test cases, called *scenes*, in which a sharded store is restored from a backup or rebuilt from scratch
 * while parts of another store are still running. Each scene uses its own small store to check the numbered invariants
 * of `kv/shards/store_identity.ts`, and rejects with a {@link Violation} if an invariant is violated.
 *
 * @module
 */
import { ClerkError } from "../../../kv/client/errors.ts";
import type { ShardClerk } from "../../../kv/shards/client/clerk.ts";
import type { GroupId } from "../../../kv/shards/config.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { inOneStep, maxStepMs } from "./shard_healing.ts";
import { ShardedWorld } from "../../support/sharded_world.ts";
import { Violation } from "../checks/violation.ts";

/** Several small stores in one simulation, each on separate machines. */
export class Stage {
  readonly simulation: Simulation;
  readonly #worlds: ShardedWorld[] = [];

  constructor(simulation: Simulation) {
    this.simulation = simulation;
  }

  /** Starts a new store: the servers of its controller and of the given groups. */
  start(...groups: GroupId[]): ShardedWorld {
    const site = this.#worlds.length + 1;
    const shardCount = this.simulation.random.stream(`site ${site}`).pick([2, 3, 5]);
    const world = new ShardedWorld(this.simulation, { groups, servers: 1, shardCount, site });
    this.#worlds.push(world);
    world.startAll();
    return world;
  }

  /** Awaits `step`, and rejects with a {@link Violation} if it takes too long. */
  step<Result>(what: string, step: Promise<Result>): Promise<Result> {
    return inOneStep(this.simulation, what, step, maxStepMs);
  }

  /** Lets group 1 join, and waits until it serves. */
  async bootstrap(world: ShardedWorld): Promise<void> {
    const controller = world.controller();
    await this.step("the first join", controller.join(world.groups(1)));
    await this.step("the first shards", controller.settled());
  }

  /** Waits until a condition holds. */
  async until(what: string, holds: () => boolean): Promise<void> {
    const endMs = this.simulation.nowMs + maxStepMs;
    while (!holds()) {
      expect(this.simulation.nowMs < endMs, `timed out after ${maxStepMs} ms waiting until ${what}`);
      await this.simulation.sleep(50);
    }
  }

  /**
   * Returns a shard's next sequence number, obtained by acquiring a fencing token. Session and lease ids use the same
   * sequence.
   */
  async nextNumber(world: ShardedWorld): Promise<number> {
    await using clerk = world.clerk();
    const result = await this.step("a lock", clerk.acquireLock("lock", 60_000));
    if (result.kind !== "acquired") throw new Violation("clusters", "a lock is still held after its release");
    await this.step("a release", clerk.releaseLock("lock", result.token));
    return result.token;
  }

  /** Kills all servers. */
  clear(): void {
    for (const world of this.#worlds) world.killAll();
  }
}

function expect(holds: boolean, problem: string): void {
  if (!holds) throw new Violation("clusters", problem);
}

/** Returns the error code with which a call fails, or "done" if the call succeeds. */
function outcomeOf(call: Promise<unknown>): Promise<string> {
  return call.then(() => "done", (error) => error instanceof ClerkError ? error.code : Promise.reject(error));
}

/** A backup is restored with a new controller at the old address, while the old group keeps running (invariant 1). */
export async function restoreBesideOldGroup(stage: Stage, missesRestore: boolean): Promise<void> {
  const world = stage.start(1);
  await stage.bootstrap(world);
  await using running = world.clerk();
  await stage.step("a put", running.put("key", "saved"));
  const backup = await stage.step("a backup", world.saveShards());
  const reconnect = missesRestore ? world.cutOff(world.namesOf(1), world.controllerNames) : () => {};
  world.wipeController();
  world.replace(1);
  await stage.step("a restore", world.restoreShards(backup, 2));
  reconnect();
  await stage.until(
    "the old group stops serving",
    () => world.server(world.leaderOf(1) ?? "")?.groupStatus().isServing === false,
  );
  await stage.until("the old group reports why", () => world.events.some(({ event }) => event === "groupClosed"));
  await stage.step("a write of a running client", running.append("key", ", appended"));
  const value = await stage.step("a read", world.clerk().get("key"));
  expect(value === "saved, appended", `the restored store has "${value}"`);
}

/** A backup is restored twice, on other machines, while the old store keeps running (invariants 3 and 4). */
export async function restoreBesideOldStore(stage: Stage): Promise<void> {
  const [old, first, second] = [stage.start(1), stage.start(1), stage.start(1)];
  await stage.bootstrap(old);
  const controllers = [old, first, second].flatMap((world) => world.controllers);
  const backup = await stage.step("a backup", old.saveShards());
  let issued = 0;
  for (const [at, world] of [old, first, second].entries()) {
    if (world !== old) await stage.step("a restore", world.restoreShards(backup, 1));
    const number = await stage.nextNumber(world);
    expect(number > issued, `store ${at} issues the number ${number}, but the previous store already issued ${issued}`);
    issued = number;
    await stage.step("a put", world.clerk().put("store", `${at}`));
    for (let client = 0; client < 4; client++) {
      await using clerk = old.clerk(Infinity, controllers.slice(0, at + 1));
      const value = await stage.step("a read", clerk.get("store"));
      expect(value === `${at}`, `a client that knows all controllers uses store ${value}, not ${at}`);
    }
  }
  const controller = old.controller(controllers);
  const stores = await stage.step("the list of stores", controller.stores());
  expect(stores.map(({ isSuperseded }) => isSuperseded).join() === "true,true,false", JSON.stringify(stores));
  const newest = await stage.step("a query", controller.query());
  expect(newest?.store === stores[2]?.store, "a controller client that knows all controllers uses a replaced store");
}

/** A running client switches to a restored store when the old store stops, and never switches back (invariant 3). */
export async function returnOfOldStore(stage: Stage): Promise<void> {
  const [old, restored] = [stage.start(1), stage.start(1)];
  await stage.bootstrap(old);
  const backup = await stage.step("a backup", old.saveShards());
  restored.killAll();
  await using running = old.clerk(Infinity, [...old.controllers, ...restored.controllers]);
  await stage.step("a put", running.put("store", "old"));
  old.killAll();
  restored.startAll();
  await stage.step("a restore", restored.restoreShards(backup, 1));
  await stage.step("a put after the restore", running.put("store", "restored"));
  restored.killAll();
  old.startAll();
  const outcome = await outcomeOf(running.get("store", { timeoutMs: 4_000 }));
  expect(outcome === "timeout", `a read should time out while only the old store runs, but got: ${outcome}`);
  restored.startAll();
  expect(await stage.step("a read", running.get("store")) === "restored", "a client has gone back to the old store");
}

/** A store is rebuilt from scratch at the same addresses while its clients keep running (invariants 2, 4 and 5). */
export async function rebuildUnderClients(stage: Stage): Promise<void> {
  const world = stage.start(1);
  await stage.bootstrap(world);
  const issued = await stage.nextNumber(world);
  const uninformed = await world.witness();
  await using running = world.clerk();
  // Its holder notices at the next renewal, after a third of this time.
  const lease = await running.lease({ ttlMs: 15_000 });
  await stage.step("a put", running.put("key", "old", { lease: lease.id }));
  const lock = await stage.step("a lock", running.acquireLock("held", 600_000));
  const [follower, watch] = [running.follow("key"), running.watch({ prefix: "" })];
  await stage.step("the start of watches", Promise.all([follower.next(), watch.started]));
  const followed = outcomeOf(follower.next());
  const watched = outcomeOf(watch.next());
  const inFlight = await loseReply(stage, world, running);

  world.wipeController();
  world.wipe(1);
  await stage.bootstrap(world);
  const number = await stage.nextNumber(world);
  expect(number > issued, `a rebuilt store issues the number ${number}, but the old store already issued ${issued}`);
  expect(
    await stage.step("a write in flight", inFlight.outcome) === "unknown",
    "the outcome of a write in flight is not reported as unknown",
  );
  await stage.until("a lease of the old store is reported lost", () => lease.signal.aborted);
  expect(String(lease.signal.reason).includes("restart the client"), `a lease is lost with: ${lease.signal.reason}`);
  const token = lock.kind === "acquired" ? lock.token : 0;
  const calls = {
    "a watch": watched,
    "follow()": followed,
    "a renewal": outcomeOf(running.renewLock("held", token, { timeoutMs: 3_000 })),
    "a put": outcomeOf(running.put("key", "of the old client", { timeoutMs: 3_000 })),
    "a count": outcomeOf(running.count({ timeoutMs: 3_000 })),
    "configuration()": outcomeOf(running.configuration()),
  };
  for (const [name, call] of Object.entries(calls)) {
    const outcome = await stage.step(name, call);
    expect(outcome === "replaced", `in another store, ${name} ends as ${outcome}`);
  }
  await using restarted = world.clerk();
  await stage.step("a put", restarted.put("key", "new"));
  await outcomeOf(uninformed.put("key", "meant for the old store", { timeoutMs: 2_000 }));
  await uninformed.close();
  const entries = await stage.step("a scan", Array.fromAsync(restarted.scan()));
  expect(entries.map(({ value }) => value).join() === "new", `the rebuilt store has ${JSON.stringify(entries)}`);
}

/** Sends a write that group 1 does not answer. */
async function loseReply(stage: Stage, world: ShardedWorld, clerk: ShardClerk): Promise<{ outcome: Promise<string> }> {
  for (const name of world.namesOf(1)) stage.simulation.process(name).pause();
  const outcome = outcomeOf(clerk.append("key", ", in flight"));
  await stage.simulation.sleep(100);
  return { outcome };
}

/**
 * A group of the old store is still trying to fetch a shard. The store is rebuilt at the same addresses, and the new
 * store happens to offer the same shard under the same configuration number. The old group must not get it (invariant
 * 2).
 */
export async function rebuildUnderOldGroup(stage: Stage): Promise<void> {
  const world = stage.start(1, 2);
  await stage.bootstrap(world);
  const [name = ""] = world.namesOf(2);
  const rows = (group: GroupId): readonly string[] =>
    world.server(world.leaderOf(group) ?? "")?.groupStatus().shards.map(({ state }) => state) ?? [];
  const reconnect = world.cutOff([name], world.namesOf(1));
  await stage.step("a join", world.controller().join(world.groups(2)));
  await stage.until("the old group waits for shards", () => rows(2).includes("gaining"));
  world.cutOff([name], world.controllerNames);
  world.wipeController();
  world.wipe(1);
  await stage.bootstrap(world);
  await stage.step("a join", world.controller().join({ 2: ["127.0.0.1:9"] }, { asksServers: false }));
  await stage.until("the new group keeps copies", () => rows(1).includes("lost"));
  reconnect();
  await stage.simulation.sleep(4_000);
  expect(
    !rows(2).includes("serving") && rows(1).includes("lost"),
    "an old group has taken shards of the rebuilt store",
  );
}

/** Runs all scenes in sequence. */
export async function replaceStores(simulation: Simulation): Promise<void> {
  const stage = new Stage(simulation);
  const missesRestore = simulation.random.stream("replaced stores").chance(0.5);
  const scenes = [
    () => restoreBesideOldGroup(stage, missesRestore),
    () => restoreBesideOldStore(stage),
    () => returnOfOldStore(stage),
    () => rebuildUnderClients(stage),
    () => rebuildUnderOldGroup(stage),
  ];
  for (const scene of scenes) {
    await scene();
    stage.clear();
  }
}
