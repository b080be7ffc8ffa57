/**
 * An operator changes a cluster constantly: nodes are restarted, emptied, moved, added, removed and replaced, one after
 * another, and sometimes another node dies in the meantime. The membership must always end up as intended, and nothing
 * may be lost.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import type { MemberAction } from "../../../../raft/members/shared/protocol.ts";
import { nameOf } from "../../../../raft/mod.ts";
import type { SeededRandom } from "../../../../raft/testing/mod.ts";
import { at, type Flags, MembersWorld } from "../world.ts";

const allNames = ["n1", "n2", "n3", "n4", "n5"];

/** Changes the cluster, and tracks its intended state. */
class Operator {
  readonly world: MembersWorld;
  readonly random: SeededRandom;
  /** The machine of each member, by name. */
  readonly machines = new Map<string, string>();
  /** What was acknowledged to clients. */
  expected = "";
  #ports = 7100;
  #machineCount = 0;
  readonly #listening = new Map<string, string>();

  constructor(seed: number) {
    this.world = new MembersWorld(seed);
    this.random = this.world.simulation.random.stream("operator");
  }

  async bootstrap(): Promise<void> {
    await this.world.bootstrap();
    for (const [name, address] of Object.entries(this.world.peers)) {
      this.machines.set(name, name);
      this.#listening.set(name, address);
    }
  }

  /** Performs one random action, and returns its description. */
  async act(): Promise<string> {
    const { random, machines } = this;
    const names = [...machines.keys()];
    const outside = allNames.filter((other) => !machines.has(other));
    const possible = ["restart", "empty", "readdress", "readdress all", "replace"] as const;
    const action = random.pick([
      ...possible,
      ...(outside.length > 0 ? ["add"] as const : []),
      ...(names.length > 3 ? ["remove"] as const : []),
    ]);
    const name = random.pick(action === "add" ? outside : names);
    const machine = machines.get(name) ?? "";
    switch (action) {
      case "restart":
        this.world.kill(machine);
        await this.world.start(machine);
        break;
      case "empty":
        this.world.kill(machine);
        this.world.empty(machine);
        // Without a log, the node can find the cluster only through its flags. The old flags may be outdated, so pass
        // current flags.
        await this.world.start(machine, this.#flags(name, random.chance(0.5)));
        break;
      case "readdress":
        this.world.kill(machine);
        this.#listening.set(name, this.#newAddress());
        await this.world.start(machine, this.#flags(name, true));
        break;
      case "readdress all":
        for (const each of machines.values()) this.world.kill(each);
        for (const each of names) this.#listening.set(each, this.#newAddress());
        await Promise.all(names.map((each) => this.world.start(machines.get(each) ?? "", this.#flags(each, true))));
        break;
      case "replace":
        await this.#newMember(name, "move");
        this.world.kill(machine);
        break;
      case "add":
        await this.#newMember(name, "add");
        break;
      case "remove":
        await this.change("remove", name);
        machines.delete(name);
        this.world.kill(machine);
    }
    return `${action} ${name}`;
  }

  /** Requests a change as an operator's client does, retrying at the leader until the change is accepted. */
  async change(action: MemberAction, name: string, address = ""): Promise<void> {
    let last = "";
    for (let attempt = 0; attempt < 1_000; attempt++) {
      await this.world.until("a leader", () => this.world.leader() !== null);
      const answer = await this.world.change(this.world.leader() ?? "", action, name, address).catch((error) => error);
      if (answer.kind === "done") return;
      last = JSON.stringify(answer);
      await this.world.simulation.sleep(50);
    }
    throw new Error(`Cannot ${action} ${name}: ${last}`);
  }

  /** Waits until the membership is as intended, then writes something. */
  async settle(): Promise<void> {
    const { world, machines } = this;
    const wanted = [...machines.keys()].sort().join();
    await world.until(`the members to be ${wanted}`, () => {
      const leader = world.leader();
      if (leader === null) return false;
      const { voters, outgoing, learners, addresses } = world.configuration(leader);
      const areNoted = [...addresses].every(([id, address]) => this.#listening.get(nameOf(id)) === address);
      const isQuiet = outgoing.length + learners.length === 0 && areNoted;
      const areRunning = [...machines.values()].every((one) => voters.includes(world.status(one)?.memberId ?? ""));
      return isQuiet && areRunning && voters.map(nameOf).sort().join() === wanted;
    });
    await this.write(3);
  }

  /** Appends words, and waits for each to be acknowledged before it appends the next. */
  async write(count: number): Promise<void> {
    await using clerk = this.world.clerk([...this.machines.values()]);
    for (; count > 0; count--) {
      const word = `${this.expected.length} `;
      await clerk.append("log", word, { timeoutMs: 60_000 });
      this.expected += word;
    }
  }

  async #newMember(name: string, action: "add" | "move"): Promise<void> {
    const machine = `machine ${++this.#machineCount}`;
    this.#listening.set(name, this.#newAddress());
    await this.world.start(machine, this.#flags(name, false));
    await this.change(action, name, this.#listening.get(name));
    this.machines.set(name, machine);
    await this.settle();
  }

  #newAddress(): string {
    return at(++this.#ports);
  }

  /** Returns a node's current flags: `--peers` with all members, or `--join` with the other members. */
  #flags(name: string, isMember: boolean): Flags {
    const peers = Object.fromEntries(
      [...this.machines.keys(), name].map((each) => [each, this.#listening.get(each) ?? ""]),
    );
    const { [name]: listen = "", ...others } = peers;
    return isMember ? { id: name, listen, peers } : { id: name, listen, join: Object.values(others) };
  }
}

Deno.test("any sequence of an operator's changes ends with the intended members", async () => {
  for (let seed = 1; seed <= 10; seed++) {
    const operator = new Operator(seed);
    const { world, random, machines } = operator;
    const history: string[] = [];
    await world.simulation.run(async () => {
      await operator.bootstrap();
      for (let round = 0; round < 12; round++) {
        history.push(await operator.act());
        if (random.chance(0.3)) {
          const victim = random.pick([...machines.values()]);
          world.kill(victim, random.pick(["power", "process"] as const));
          await world.simulation.sleep(random.between(0, 1_000));
          await world.start(victim);
          history.push(`and ${victim} died`);
        }
        await operator.settle();
      }
      const values = await world.values("log", [...machines.values()]);
      assertEquals(values, [...machines].map(() => operator.expected), `seed ${seed}`);
      assertEquals(world.ledClusters.size, 1);
    }).catch((error) => {
      throw new Error(`seed ${seed}, after ${history.join(", ")}`, { cause: error });
    });
  }
});
