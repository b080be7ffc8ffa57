/**
 * One run of `testMachine`: sends calls to three nodes, injects faults, and compares the replicas.
 *
 * @module
 */
import type { SeededRandom } from "./seeded_random.ts";
import { Simulation } from "./simulation.ts";
import { type Applied, MachineTestError, type StartNode, type TestedNode } from "./tested_node.ts";

const peers = { n1: "10.0.0.1:7001", n2: "10.0.0.2:7001", n3: "10.0.0.3:7001" };
type Name = keyof typeof peers;
const names = Object.keys(peers) as Name[];

/**
 * Number of calls per run, number of concurrent callers, and the log size in bytes that triggers a snapshot. The log
 * reaches that size several times per run.
 */
const calls = 240;
const callers = 4;
const maxRaftState = 4096;

/**
 * Timeout of a call, in virtual milliseconds. A timeout is needed because the called node may be killed before it
 * replies.
 */
const callTimeoutMs = 1_000;

/**
 * At the end of a run, the clocks skip ahead so that the pending timers fire. This is the maximum number of skips. One
 * skip is not enough, because a timer may schedule further timers.
 */
const finalSkips = 3;

/** Number of most recent faults listed in a failure report. */
const shownFaults = 8;

/** The run of one seed. */
export class MachineRun {
  /** Starts a node with the program version that is being tested. */
  #startNode: StartNode | undefined;
  readonly #simulation: Simulation;
  readonly #random: SeededRandom;
  readonly #nodes = new Map<Name, TestedNode>();
  readonly #faults: string[] = [];
  /**
   * For each command number or entry id, the first replica that executed the command and the digest that it reported.
   */
  readonly #digests = new Map<number, { readonly digest: number; readonly node: Name }>();
  #problem: string | null = null;
  #callsLeft = 0;

  constructor(seed: number) {
    this.#simulation = new Simulation({ seed });
    this.#random = this.#simulation.random.stream("machine test");
  }

  /** Tests each version of a program, oldest first. Rejects with a {@link MachineTestError} for the first problem. */
  async run(versions: readonly StartNode[]): Promise<void> {
    using simulation = this.#simulation;
    await simulation.run(async () => {
      for (const startNode of versions) if (this.#problem === null) await this.#test(startNode);
      for (let skips = 0; skips < finalSkips && this.#problem === null; skips++) {
        if (this.#dueTimes().length === 0) break;
        await this.#skipTo(this.#dueTimes().at(-1) ?? 0);
        await simulation.sleep(2_000);
      }
      // Make every replica execute all commands, so that all replicas are compared.
      for (const node of this.#nodes.values()) if (this.#problem === null) await node.caughtUp();
    }).catch((error) => {
      this.#problem ??= String(error);
    });
    if (this.#problem === null) return;
    throw new MachineTestError(
      [
        `Seed ${simulation.seed}: ${this.#problem}`,
        `Faults before the failure: ${this.#faults.slice(-shownFaults).join("; ") || "none"}`,
        `To repeat only this run: testMachine({ …, firstSeed: ${simulation.seed}, seeds: 1 })`,
      ].join("\n"),
    );
  }

  /**
   * Starts the nodes with one version of the program, or upgrades them to it. Then sends calls while injecting faults.
   */
  async #test(startNode: StartNode): Promise<void> {
    const isFirst = this.#startNode === undefined;
    this.#startNode = startNode;
    if (isFirst) await Promise.all(names.map((name) => this.#start(name)));
    for (const name of isFirst ? [] : names) {
      this.#faults.push(`${name} got the next version at ${Math.round(this.#simulation.nowMs)} ms`);
      this.#simulation.process(name).kill({ kind: "process" });
      await this.#start(name);
      await this.#simulation.sleep(600 * this.#random.next());
    }
    this.#callsLeft = calls;
    const working = Promise.all(Array.from({ length: callers }, () => this.#call()));
    while (this.#callsLeft > 0 && this.#problem === null) {
      await this.#fault();
      const dueTimes = this.#dueTimes();
      if (dueTimes.length > 0 && this.#random.next() < 0.3) await this.#skipTo(this.#random.pick(dueTimes));
    }
    await working;
  }

  #dueTimes(): number[] {
    return [...this.#nodes.values()].flatMap((node) => node.dueTimes?.() ?? []).sort((one, other) => one - other);
  }

  /**
   * Moves all clocks ahead to `timeMs`. The nodes are down during the jump. A running node would treat the jump as a
   * fault of its own clock, not as elapsed time.
   */
  async #skipTo(timeMs: number): Promise<void> {
    const byMs = timeMs - this.#simulation.process("n1").time.wallMs();
    if (byMs <= 0) return;
    this.#faults.push(`all nodes were down for ${byMs} ms at ${Math.round(this.#simulation.nowMs)} ms`);
    for (const name of names) {
      this.#simulation.process(name).kill({ kind: "process" });
      this.#simulation.process(name).time.jumpWall(byMs);
    }
    await Promise.all(names.map((name) => this.#start(name)));
  }

  async #start(name: Name): Promise<void> {
    const options = {
      id: name,
      listen: peers[name],
      peers,
      dataDir: "data",
      insecure: true,
      maxRaftState,
      platform: this.#simulation.process(name).start(),
      onStopped: (error: unknown) => {
        if (error !== null) this.#problem ??= `node ${name} has stopped: ${String(error)}`;
      },
    };
    const node = await this.#startNode?.(options, (applied) => this.#check(name, applied));
    if (node !== undefined) this.#nodes.set(name, node);
  }

  /** Runs one caller, which sends calls to random nodes until the run has made all its calls. */
  async #call(): Promise<void> {
    while (this.#callsLeft-- > 0 && this.#problem === null) {
      const alive = names.filter((node) => this.#simulation.process(node).isAlive);
      const node = this.#nodes.get(this.#random.pick(alive));
      const answered = node?.call(this.#random).catch((error) => {
        if (error instanceof MachineTestError) this.#problem ??= error.message;
      });
      await Promise.race([answered, this.#simulation.sleep(callTimeoutMs)]);
      await this.#simulation.sleep(20 * this.#random.next());
    }
  }

  /** Injects one fault and repairs it. */
  async #fault(): Promise<void> {
    const simulation = this.#simulation;
    const name = this.#random.pick(names);
    const kind = this.#random.pick(["power", "process", "partition"] as const);
    await simulation.sleep(400 * this.#random.next());
    const atMs = Math.round(simulation.nowMs);
    if (kind === "partition") {
      this.#faults.push(`${name} was cut off at ${atMs} ms`);
      simulation.network.partition([[name], names.filter((other) => other !== name)]);
      await simulation.sleep(1_000 * this.#random.next());
      return simulation.network.heal();
    }
    this.#faults.push(`${name} ${kind === "power" ? "lost power" : "was killed"} at ${atMs} ms`);
    simulation.process(name).kill({ kind });
    await simulation.sleep(500 * this.#random.next());
    await this.#start(name);
  }

  #check(node: Name, { number, entry, digest, text, invariantHolds, refusal }: Applied): void {
    if (refusal) this.#problem ??= `${text()} was refused on ${node}: ${refusal}`;
    const where = (): string => number === null ? `after ${text()},` : `after command ${number}, ${text()},`;
    const first = number === null ? undefined : this.#digests.get(entry ?? number);
    if (first !== undefined && first.digest !== digest) {
      this.#problem ??=
        `${where()} ${node} has a different state or result than ${first.node}. Does a command use anything ` +
        "besides the state, its argument and its context? Is anything missing from snapshots?";
    }
    if (first === undefined && number !== null) this.#digests.set(entry ?? number, { digest, node });
    try {
      if (!invariantHolds()) this.#problem ??= `${where()} the invariant does not hold on ${node}`;
    } catch (error) {
      this.#problem ??= `${where()} the invariant throws on ${node}: ${String(error)}`;
    }
  }
}
