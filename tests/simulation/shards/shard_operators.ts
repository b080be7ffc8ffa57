/**
 * Operators who reconfigure the sharded store during faults. In some runs they make mistakes: they add a group with
 * wrong addresses, rejoin a group under its old number after emptying its directories, or *give up* a group (declare it
 * permanently failed) whose machines come back later. In some runs the controller is destroyed and restored from an
 * older backup.
 *
 * When a shard moves, its former owner keeps a *copy* of it until the new owner acknowledges that it has the shard.
 *
 * Invariant: a mistake is either rejected or loses no more data than `ShardController.lossOf` reported beforehand.
 *
 * @module
 */
import { ClerkError } from "../../../kv/client/errors.ts";
import type { ShardController } from "../../../kv/shards/client/controller.ts";
import { askingIn, questionKey } from "../../../kv/shards/controller/configurations.ts";
import { type GroupId, groupsOf, noGroup, type ShardChange } from "../../../kv/shards/config.ts";
import { FetchError } from "../../../raft/rsm/service/client/view_fetch.ts";
import type { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import type { ShardClients } from "./shard_clients.ts";
import type { ShardPlan } from "./shard_plan.ts";
import type { ShardedWorld } from "../../support/sharded_world.ts";
import { Violation } from "../checks/violation.ts";
import { leaveEvenLast } from "../../support/last_group.ts";

/** Timeouts for a configuration change and for the resulting shard moves, in milliseconds. */
const changeTimeoutMs = 5_000;
const settleTimeoutMs = 20_000;

/** Maximum duration of one operator action in milliseconds, excluding waits for the system to make progress. */
export const longestChangeMs = settleTimeoutMs + 4 * changeTimeoutMs;

/** How long a group stays isolated from the controller after its machines come back, in milliseconds. */
const comebackMs = 2_000;

/** A group number that is not in use. */
const unusedGroup = 1_000;

export class ShardOperators {
  /** Counts of the operators' actions. */
  readonly counts = {
    "changes of the configuration": 0,
    "wrong addresses": 0,
    "used numbers": 0,
    "lost groups": 0,
    "restored controllers": 0,
    "lost disks": 0,
  };
  readonly #simulation: Simulation;
  readonly #world: ShardedWorld;
  readonly #plan: ShardPlan;
  readonly #clients: ShardClients;
  readonly #random: SeededRandom;
  /**
   * The group that is being given up or replaced, or `noGroup` while the controller is being restored. Only one of
   * these actions runs at a time, and the group must not join in the meantime.
   */
  #doomed: GroupId | null = null;

  constructor(simulation: Simulation, world: ShardedWorld, plan: ShardPlan, clients: ShardClients) {
    this.#simulation = simulation;
    this.#world = world;
    this.#plan = plan;
    this.#clients = clients;
    this.#random = simulation.random.stream("operators");
  }

  /** Changes the configuration until `isOver` returns true, occasionally switching to a new client. */
  async operate(isOver: () => boolean): Promise<void> {
    let controller = this.#world.controller();
    while (!isOver()) {
      await this.#simulation.sleep(this.#random.between(0, 2 * this.#plan.changeMs));
      if (this.#random.chance(0.1)) controller = this.#world.controller();
      try {
        const isMistake = this.#random.chance(this.#plan.clumsiness);
        const change = isMistake ? await this.#makeMistake(controller) : await this.#change(controller);
        if (change?.kind !== "changed") continue;
        this.counts["changes of the configuration"]++;
        const { number, shards } = change.configuration;
        this.#note(`configuration ${number}: ${shards.join(" ")}`);
      } catch (error) {
        if (!(error instanceof ClerkError)) throw error;
      }
    }
  }

  /** Restores the controller from older backups until `isOver` returns true. */
  async loseController(isOver: () => boolean): Promise<void> {
    const random = this.#simulation.random.stream("restores");
    const controller = this.#world.controller();
    while (!isOver()) {
      await this.#simulation.sleep(random.between(2_000, 10_000));
      if (this.#doomed !== null || isOver()) continue;
      this.#doomed = noGroup;
      try {
        const backup = await this.#world.backup();
        // The other operators change the configuration in the meantime.
        await this.#simulation.sleep(random.between(0, 6 * this.#plan.changeMs));
        const latest = await controller.query(undefined, { timeoutMs: changeTimeoutMs });
        // A configuration that no group has seen would be lost with the controller, so restore only if the groups have
        // seen the latest configuration.
        if (latest === null || !await this.#isKnown(noGroup, latest.number)) continue;
        const before = await this.#question();
        if (before === null) continue;
        this.#note("the controller is restored");
        await this.#world.restoreController(backup);
        this.counts["restored controllers"]++;
        // A restored controller asks the groups for the configurations that it has missed, by writing a *question* to
        // `questionKey`. Until all groups have answered, the controller's newest configuration may be stale. The backup
        // may contain an earlier question, so wait until a new question has been answered.
        for (
          let question: string | null = before;
          question === before || question === null || askingIn(question) !== null;
        ) {
          await this.#simulation.sleep(100);
          question = await this.#question();
        }
      } catch (error) {
        if (!(error instanceof ClerkError || error instanceof FetchError)) throw error;
      } finally {
        this.#doomed = null;
      }
    }
  }

  /** Returns the value of the controller's `questionKey`, or null if the controller does not reply. */
  async #question(): Promise<string | null> {
    const clerk = this.#world.controllerClerk();
    try {
      return String(await clerk.get(questionKey));
    } catch (error) {
      if (!(error instanceof ClerkError)) throw error;
      return null;
    } finally {
      await clerk.close();
    }
  }

  #note(text: string): void {
    const { trace, nowMs } = this.#simulation;
    if (trace.recording) trace.line(nowMs, text);
  }

  async #tryChange(controller: ShardController): Promise<void> {
    try {
      await this.#change(controller);
    } catch (error) {
      if (!(error instanceof ClerkError)) throw error;
    }
  }

  async #change(controller: ShardController): Promise<ShardChange | null> {
    const random = this.#random;
    const options = { timeoutMs: changeTimeoutMs };
    const configuration = await controller.query(undefined, options);
    if (configuration === null) return null;
    const here = groupsOf(configuration);
    const away = this.#world.groupsInUse.filter((group) => !here.includes(group) && group !== this.#doomed);
    // Most operators do not wait for the receiving groups, so that shards are also assigned to groups that are down.
    const reassigning = { ...options, force: random.chance(0.7) };
    const draw = random.next();
    if (here.length > 0 && draw < 0.4) {
      return await controller.move(random.integer(this.#plan.shardCount), random.pick(here), reassigning);
    }
    if (draw < 0.45) return await controller.rebalance(reassigning);
    if (away.length > 0 && (draw < 0.75 || here.length === 0)) {
      return await controller.join(
        this.#world.groups(...away.filter((_, at) => at === 0 || random.chance(0.5))),
        options,
      );
    }
    // Now and then the last group leaves, and the shards have no group for a while.
    if (here.length > 1 || random.chance(0.2)) return await leaveEvenLast(controller, [random.pick(here)], reassigning);
    return null;
  }

  async #makeMistake(controller: ShardController): Promise<ShardChange | null> {
    const configuration = await controller.query(undefined, { timeoutMs: changeTimeoutMs });
    if (configuration === null) return null;
    if (this.#random.chance(0.3)) return await this.#joinWrongAddress(controller);
    if (this.#random.chance(0.1)) return await this.#writeToController();
    if (this.#random.chance(0.3)) return this.#loseDisk();
    // Another group must be available to take over the shards.
    const here = groupsOf(configuration);
    if (this.#doomed !== null || here.length < 2) return null;
    const group = this.#random.pick(here);
    this.#doomed = group;
    try {
      if (this.#random.chance(0.4)) await this.#useNumberAgain(controller, group);
      else await this.#lose(controller, group);
    } finally {
      this.#doomed = null;
    }
    return null;
  }

  /**
   * Tries to add a group with wrong addresses. Either most of the addresses do not reply, or the servers that reply
   * belong to another group.
   */
  async #joinWrongAddress(controller: ShardController): Promise<ShardChange> {
    const { controllers, groupsInUse } = this.#world;
    const others = [...controllers, ...Object.values(this.#world.groups(...groupsInUse)).flat(), "127.0.0.1:9"];
    const servers = Array.from({ length: 1 + this.#random.integer(3) }, () => this.#random.pick(others));
    this.counts["wrong addresses"]++;
    const change = await controller.join({ [unusedGroup]: servers }, { timeoutMs: 1_000 });
    if (change.kind === "silentGroup" || change.kind === "foreignGroup") return change;
    throw new Violation("operators", `a join with the wrong addresses ${servers.join(", ")} returned ${change.kind}`);
  }

  /** Empties one server's disk so that its group must readmit the server. This changes membership while shards move. */
  #loseDisk(): null {
    const whole = this.#world.groupsInUse.filter((group) => group !== this.#doomed && this.#world.isWhole(group));
    if (whole.length === 0) return null;
    this.counts["lost disks"]++;
    const name = this.#random.pick(this.#world.namesOf(this.#random.pick(whole)));
    this.#note(`${name} has lost its disk`);
    this.#world.empty(name);
    return null;
  }

  /** Uses the controller as if it were an ordinary key/value store. */
  async #writeToController(): Promise<null> {
    const clerk = this.#world.controllerClerk();
    const calls = [
      () => clerk.put("shards/latest", "99"),
      () => clerk.append("color", "blue"),
      () => clerk.get("color"),
    ];
    for (const call of calls) {
      const isDone = await call().then(() => true, (error) => {
        if (error instanceof ClerkError) return false;
        throw error;
      });
      if (isDone) throw new Violation("operators", "the controller was asked for an ordinary key, and answered");
    }
    await clerk.close();
    return null;
  }

  /** Removes the group cleanly, deletes its directories, and tries to rejoin it under the same number. */
  async #useNumberAgain(controller: ShardController, group: GroupId): Promise<void> {
    const change = await leaveEvenLast(controller, [group], { timeoutMs: changeTimeoutMs });
    // If the other groups have left in the meantime, the data stays with this group.
    if (change.kind !== "changed" || groupsOf(change.configuration).length === 0) return;
    await controller.settled(change.configuration.number, { timeoutMs: settleTimeoutMs });
    const losses = await controller.lossOf(group, { timeoutMs: changeTimeoutMs });
    if (losses.some(({ isUncertain }) => !isUncertain)) {
      throw new Violation(
        "operators",
        `group ${group} has left, but still has data that is needed: ${JSON.stringify(losses)}`,
      );
    }
    this.counts["used numbers"]++;
    this.#world.wipe(group);
    try {
      const again = await controller.join(this.#world.groups(group), { timeoutMs: changeTimeoutMs });
      if (again.kind === "changed") {
        throw new Violation("operators", `group ${group} has joined again, with empty directories`);
      }
    } catch (error) {
      // The controller did not reply. The group must still be replaced.
      if (!(error instanceof ClerkError)) throw error;
    }
    // The group number is now unusable. Give the group up, so that no other group later tries to fetch a copy from it.
    // This requires another group that can take over. All other groups may have left in the meantime, so make random
    // changes until the controller accepts.
    while (!await this.giveUp(controller, group, new Set())) await this.#tryChange(controller);
    this.#world.turnOff(group);
    this.#world.replace(group);
  }

  /** Turns off all machines of the group, gives the group up, and then turns the machines on again. */
  async #lose(controller: ShardController, group: GroupId): Promise<void> {
    const world = this.#world;
    const witness = await world.witness();
    const others = world.groupsInUse.filter((other) => other !== group);
    // There are two special cases for the shards that were last assigned to the group. With `isUnacknowledged`, they
    // have arrived, but their former owners have not received the acknowledgement. With `isUnfetched`, they have not
    // arrived, and no other group fetches them before the group comes back.
    const [isUnacknowledged, isUnfetched] = this.#random.pick([[false, false], [true, false], [false, true]]);
    const unite = isUnfetched ? world.separate(others) : () => {};
    const heal = isUnacknowledged
      ? world.separateLeaders()
      : isUnfetched
      ? world.separate([group], others.flatMap((other) => world.namesOf(other)))
      : () => {};
    await this.#moveBeforeLoss(controller, group);
    const had = this.shardsAt(group);
    world.turnOff(group);
    heal();
    const isGivenUp = await this.giveUp(controller, group, had);
    if (isGivenUp) {
      this.counts["lost groups"]++;
      world.replace(group);
      await this.#simulation.sleep(this.#random.between(0, 1_000));
    }
    // The group and the `witness` client are both cut off from the controller, so neither can learn that the group was
    // given up.
    const reconnect = world.separate([group], world.controllerNames);
    world.turnOn(group);
    if (isGivenUp) await this.#clients.ask(witness, comebackMs);
    else await this.#simulation.sleep(comebackMs);
    reconnect();
    unite();
  }

  /** Starts moving a shard to or from a group that is about to be turned off, or briefly leaves all shards unowned. */
  async #moveBeforeLoss(controller: ShardController, group: GroupId): Promise<void> {
    const shard = this.#random.integer(this.#plan.shardCount);
    const { groups = {} } = await controller.query(undefined, { timeoutMs: changeTimeoutMs }) ?? {};
    try {
      if (this.#random.chance(0.3)) {
        const { [group]: servers = [], ...others } = groups;
        await leaveEvenLast(controller, groupsOf({ groups }), { timeoutMs: changeTimeoutMs });
        await controller.join({ [group]: servers }, { timeoutMs: changeTimeoutMs });
        await this.#simulation.sleep(this.#random.between(0, 1_000));
        await controller.join(others, { timeoutMs: changeTimeoutMs });
        return await this.#simulation.sleep(this.#random.between(0, 1_000));
      }
      for (const to of [group, this.#random.pick(this.#world.groupsInUse)]) {
        await controller.move(shard, to, { timeoutMs: changeTimeoutMs, force: true });
        await this.#simulation.sleep(this.#random.between(0, 400));
      }
    } catch (error) {
      if (!(error instanceof ClerkError)) throw error;
    }
  }

  /**
   * Gives up a group. `had` lists the shards that the group served or kept a copy of, and only those may lose data as a
   * result. Returns false if the controller refuses.
   */
  async giveUp(controller: ShardController, group: GroupId, had: ReadonlySet<number>): Promise<boolean> {
    const lost = new Set<number>();
    for (;;) {
      try {
        const options = { timeoutMs: changeTimeoutMs };
        const losses = await controller.lossOf(group, options);
        for (const { shard, isUncertain } of losses) if (had.has(shard) || isUncertain) lost.add(shard);
        this.#clients.endanger(lost);
        const change = await controller.giveUp(group, options);
        this.#note(`giveUp ${group}: ${change.kind}, lost ${[...lost].join(" ")}`);
        if (change.kind !== "changed" && change.kind !== "unchanged") {
          this.#clients.endanger([]);
          return false;
        }
        // Another group that has not seen the change may still hand a shard over to the given-up group when that group
        // comes back. In that case, every shard in `losses` may lose data.
        if (!await this.#isKnown(group, change.configuration.number)) {
          for (const { shard } of losses) lost.add(shard);
        }
        this.#clients.forfeit(lost);
        return true;
      } catch (error) {
        // The outcome is unknown, so retry.
        if (!(error instanceof ClerkError)) throw error;
      }
    }
  }

  /** Waits until all groups other than `except` have seen configuration `number`. Returns false on timeout. */
  async #isKnown(except: GroupId, number: number): Promise<boolean> {
    const world = this.#world;
    const others = world.groupsInUse.filter((group) => group !== except);
    const knows = (group: GroupId): boolean =>
      world.namesOf(group).some((name) => (world.server(name)?.groupStatus().number ?? 0) >= number);
    const endMs = this.#simulation.nowMs + changeTimeoutMs;
    while (this.#simulation.nowMs < endMs) {
      if (others.every(knows)) return true;
      await this.#simulation.sleep(50);
    }
    return false;
  }

  /**
   * Returns the shards that a group serves or keeps a copy of. Returns all shards if any of the group's servers is
   * down.
   */
  shardsAt(group: GroupId): Set<number> {
    const servers = this.#world.namesOf(group).map((name) => this.#world.server(name));
    if (servers.includes(undefined)) return new Set(Array.from({ length: this.#plan.shardCount }, (_, at) => at));
    const rows = servers.flatMap((server) => server?.groupStatus().shards ?? []);
    return new Set(rows.filter(({ state }) => state !== "gaining").map(({ shard }) => shard));
  }
}
