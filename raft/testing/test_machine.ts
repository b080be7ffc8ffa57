/**
 * Tests your own replicated state on three simulated nodes, with random commands and faults.
 *
 * @example A bank whose total must not change
 * ```ts
 * import { testMachine } from "@balsa/balsa/testing";
 *
 * const people = ["ann", "bob", "cyd"];
 * await testMachine({
 *   machine: {
 *     state: () => ({ accounts: { ann: 100, bob: 100, cyd: 100 } as Record<string, number> }),
 *     commands: {
 *       transfer({ accounts }, { from, to }: { from: string; to: string }) {
 *         accounts[to] = (accounts[to] ?? 0) + 1;
 *         accounts[from] = (accounts[from] ?? 0) - 1;
 *       },
 *     },
 *   },
 *   command: (random) => ["transfer", { from: random.pick(people), to: random.pick(people) }],
 *   invariant: ({ accounts }) => people.reduce((sum, name) => sum + (accounts[name] ?? 0), 0) === 300,
 *   seeds: 3,
 * });
 * ```
 *
 * @module
 */
import { crc32, mixWord } from "../common/encoding/checksums.ts";
import { digestOf } from "../rsm/machine/value_digest.ts";
import { ObjectMachine } from "../rsm/replicate/object_machine.ts";
import type { ObjectCommand } from "../rsm/replicate/program/object_protocol.ts";
import type { ProgramOptions, ReplicatedCommand } from "../rsm/replicate/program/program.ts";
import { type ReplicatedArgument, serveObject } from "../rsm/replicate/replicate.ts";
import { migrationIndex } from "../rsm/replicate/program/job_record.ts";
import { requiredVersion } from "../rsm/replicate/program/program.ts";
import { decodePlain } from "../rsm/replicate/state/state.ts";
import { timeOf } from "../rsm/service/records.ts";
import { tables } from "../rsm/replicate/program/system_area.ts";
import { StateError } from "../rsm/replicate/state/copy.ts";
import { CallError } from "../rsm/service/client/contracts/call_error.ts";
import { isServed, type RepeatContext, type ServedMachine } from "../rsm/service/served_machine.ts";
import { realPlatform } from "../server/open.ts";
import type { Platform } from "../server/platform.ts";
import { Service } from "../rsm/service/server/server.ts";
import { plainNode, type StateMachineTest } from "./plain_nodes.ts";
import type { SeededRandom } from "./seeded_random.ts";
import { Simulation } from "./simulation.ts";
import {
  type Applied,
  MachineTestError,
  type MachineTestRuns,
  type StartNode,
  type TestedNode,
} from "./tested_node.ts";

/**
 * Instruments `machine` so that it calls `onApplied` after each command. The arguments are the command's sequence
 * number, the command, and one digest that covers the result and the whole state. If two replicas report different
 * digests for the same command, they have diverged.
 *
 * With some state machines, only the leader executes commands, and the replicas replay the changes that the leader
 * recorded. `onApplied` is then called after each batch of changes. In that call, `number` belongs to the batch's last
 * command, `command` is null, and `entry` is the id of the batch's log entry. `number` alone cannot identify a batch: a
 * batch without commands, such as a migration, repeats the number of the previous batch.
 *
 * The digest of the state is computed from the bytes of a snapshot. This function also provides that digest as
 * `machine.digest()`. With that method, the node records a digest when it takes a snapshot, and checks the digest after
 * it restores the snapshot. An incomplete restore is therefore detected immediately.
 */
export function observe<Command, Result, Query, Answer>(
  machine: ServedMachine<Command, Result, Query, Answer>,
  onApplied: (number: number, command: Command | null, digest: number, entry?: number) => void,
): void {
  const apply = machine.apply.bind(machine);
  const repeat = machine.repeat?.bind(machine);
  const digest = (): number => {
    let state = 0;
    for (const slice of machine.snapshot()) state = crc32(slice, state);
    return state;
  };
  Object.assign(
    machine,
    {
      digest,
      apply(command, context) {
        const result = apply(command, context);
        onApplied(context.sequence, command, mixWord(digest(), digestOf(result)));
        return result;
      },
      ...repeat !== undefined && {
        repeat(changes: Uint8Array, context: RepeatContext) {
          const fits = repeat(changes, context);
          if (fits) onApplied(context.sequence, null, digest(), context.id);
          return fits;
        },
      },
    } satisfies Partial<typeof machine>,
  );
}

// The kinds of test that `testMachine` accepts, and the functions that start their nodes.

/** A command's name and its argument. */
export type MachineCall<Commands> = {
  readonly [Name in keyof Commands]: Commands[Name] extends (...values: infer Values) => unknown
    ? readonly [name: Name, ...argument: ReplicatedArgument<Values>]
    : never;
}[keyof Commands];

/** A test of a state and its commands. */
export interface MachineTest<State extends object, Commands extends Record<string, ReplicatedCommand<State>>>
  extends MachineTestRuns {
  /** The program, as for `replicate()`. Its `effects` are replaced by functions that do nothing and succeed. */
  readonly machine: { readonly state: () => State; readonly commands: Commands } & ProgramOptions<NoInfer<State>>;
  /**
   * The test of the previous version of the program. Each run first executes that test, and then deploys the new
   * version one node at a time. The new version's `migrate` function is thus tested on states that the previous version
   * really produces.
   */
  readonly previous?: PreviousMachineTest;
  /** Returns the next call. The function must take all its random choices from `random`. */
  readonly command: (random: SeededRandom) => MachineCall<Commands>;
  /** Returns false or throws if the state is invalid. Called after each command, timer and migration. */
  readonly invariant?: (state: State) => boolean;
}

/** A {@link MachineTest} with any state and commands. */
export interface PreviousMachineTest {
  /** See {@link MachineTest.machine}. */
  readonly machine: { readonly state: () => object; readonly commands: object };
  /** See {@link MachineTest.command}. */
  readonly command: (random: SeededRandom) => readonly [name: string, ...argument: unknown[]];
  /** See {@link MachineTest.invariant}. */
  readonly invariant?: (state: never) => boolean;
}

/** A test of a state machine that takes and restores its own snapshots. */
export interface ServedMachineTest<Command, Result, Query, Answer, Machine> extends MachineTestRuns {
  /** Returns a new state machine, as for `Service`. Equal states must have equal snapshots. */
  readonly machine: () => Machine & ServedMachine<Command, Result, Query, Answer>;
  /** Returns the next command. The function must take all its random choices from `random`. */
  readonly command: (random: SeededRandom) => Command;
  /** Returns false or throws if the machine's state is invalid. Called after each command on each node. */
  readonly invariant?: (machine: Machine) => boolean;
}

/** Returns a function that starts a node in the same way as `replicate()`. */
export function replicatedNodes<State extends object, Commands extends Record<string, ReplicatedCommand<State>>>(
  { machine: program, command, invariant = () => true }: MachineTest<State, Commands>,
): StartNode {
  // Real effects would reach the outside world, and would not run on virtual time.
  const effects = Object.fromEntries(Object.keys(program.effects ?? {}).map((name) => [name, () => {}]));
  return async (options, onApplied) => {
    const { platform = realPlatform } = options;
    const machine = new ObjectMachine(program.state(), program.commands, platform.clock, platform.random, {
      ...program,
      effects,
    });
    // During a deploy, the state may belong to another version of the program. This version's invariant does not apply
    // to such a state.
    const holds = (): boolean => !machine.isPrepared || machine.state.read(invariant);
    observe(
      machine,
      (number, applied, digest, entry) =>
        onApplied({ number, entry, digest, text: () => textOf(applied), invariantHolds: holds }),
    );
    const running = machine.running.bind(machine);
    machine.running = (isChecked) => {
      const copy = running(isChecked);
      const run = copy.run.bind(copy);
      const prepare = copy.prepare.bind(copy);
      const check = (text: () => string, refusal: string | null): void =>
        onApplied({ number: null, digest: 0, text, refusal, invariantHolds: () => copy.state.read(invariant) });
      copy.run = (command, context, changes) => {
        const job = command.kind === "fire" && copy.system.get(command.job.slot) !== undefined ? command.job : null;
        const result = withPlatform(platform, () => run(command, context, changes));
        const isRefused = job?.index === migrationIndex
          ? result.kind !== "done"
          : job !== null && result.kind === "wrong" && machine.program.has(job.name);
        const text = (): string => job === null ? textOf(command) : `the timer ${textOf({ ...job, kind: "call" })}`;
        check(text, isRefused && result.kind !== "done" ? result.message : null);
        return result;
      };
      copy.prepare = (context, changes) => {
        const problem = withPlatform(platform, () => prepare(context, changes));
        const { failure } = machine.rollout;
        // The invariant describes this version, so it does not apply between the steps to earlier ones.
        const isCurrent = requiredVersion(copy.system) === machine.program.version;
        if (failure !== null || (changes.length > 0 && isCurrent)) check(() => "the migration", failure);
        return problem;
      };
      return copy;
    };
    const node = await serveObject(machine, { ...options, onEvent() {} });
    return {
      async call(random) {
        const [name, argument] = command(random);
        const call = Reflect.get(node.call, name) as (argument: unknown) => Promise<unknown>;
        try {
          return await call(argument);
        } catch (cause) {
          if (!(cause instanceof StateError)) throw cause;
          throw new MachineTestError(`${String(name)} was refused: ${cause.message}`, { cause });
        }
      },
      caughtUp: () => node.read(() => null),
      dueTimes: () => [...machine.system.records(tables.timers)].map(([slot]) => timeOf(slot)),
    };
  };
}

/** Returns a function that starts a node as a `Service` for the test's state machine. */
export function servedNodes<Command, Result, Query, Answer, Machine>(
  { machine: make, command, invariant = () => true }: ServedMachineTest<Command, Result, Query, Answer, Machine>,
): StartNode {
  return async (options, onApplied) => {
    const machine = make();
    observe(
      machine,
      (number, applied, digest) =>
        onApplied({ number, digest, text: () => JSON.stringify(applied), invariantHolds: () => invariant(machine) }),
    );
    const service = await Service.start(machine, options);
    const client = service.client();
    return {
      async call(random) {
        const next = command(random);
        try {
          return await client.execute(next);
        } catch (cause) {
          if (cause instanceof CallError && cause.reason !== "invalid") throw cause;
          throw new MachineTestError(`${JSON.stringify(next)} was refused: ${cause}`, { cause });
        }
      },
      caughtUp: () => service.caughtUp(),
    };
  };
}

/**
 * Replaces the global clocks and random number generators with simulated ones for the duration of the `run` callback.
 * Commands may use these globals, and the real ones would make the simulation nondeterministic.
 */
function withPlatform<Result>(platform: Platform, run: () => Result): Result {
  const { clock, random } = platform;
  const { Date: date } = globalThis;
  const now = (): number => clock.wallMs();
  const DateOfClock = new Proxy(date, {
    construct: (target, values, self) => Reflect.construct(target, values.length === 0 ? [now()] : values, self),
  });
  const fill = (values: Uint8Array): Uint8Array => values.map(() => Math.floor(256 * random.next()));
  const functions: readonly (readonly [owner: object, name: string, value: unknown])[] = [
    [date, "now", now],
    [globalThis, "Date", DateOfClock],
    [performance, "now", () => clock.monotonicMs()],
    [Math, "random", () => random.next()],
    [crypto, "randomUUID", () => `${hex(fill(new Uint8Array(4)))}-0000-4000-8000-${hex(fill(new Uint8Array(6)))}`],
    [crypto, "getRandomValues", (values: Uint8Array) => {
      values.set(fill(values));
      return values;
    }],
  ];
  const before = functions.map(([owner, name]) => Object.getOwnPropertyDescriptor(owner, name));
  for (const [owner, name, value] of functions) {
    Object.defineProperty(owner, name, { configurable: true, writable: true, value });
  }
  try {
    return run();
  } finally {
    for (const [at, [owner, name]] of functions.entries()) {
      // If the original function was inherited, deleting the replacement makes the original visible again.
      if (before[at] === undefined) Reflect.deleteProperty(owner, name);
      else Object.defineProperty(owner, name, before[at]);
    }
  }
}

function hex(bytes: Uint8Array): string {
  return [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join("");
}

function textOf(command: ObjectCommand | null): string {
  if (command === null) return "a batch of changes";
  if (command.kind === "initialize") return "the initial state";
  if (command.kind !== "call") return "the leader's bookkeeping";
  const argument = decodePlain(command.argument);
  return `${command.name}(${
    argument === undefined
      ? ""
      : JSON.stringify(argument, (_, value) => typeof value === "bigint" ? `${value}n` : value)
  })`;
}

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

/**
 * Runs your state machine under power failures, killed processes and partitions, and compares the replicas after each
 * command and each snapshot restore. Rejects with a {@link MachineTestError} if the replicas differ or the invariant
 * fails. The error names the seed, the faults and the first command that showed the problem. If a restore loses or
 * misplaces data, the test detects this even before the result of any command is affected.
 */
export function testMachine<Command, Result, Query, Answer, Machine>(
  test: ServedMachineTest<Command, Result, Query, Answer, Machine>,
): Promise<void>;
/** Tests a machine in the form that `ReplicatedStateMachine` accepts. */
export function testMachine<Command, Machine>(test: StateMachineTest<Command, Machine>): Promise<void>;
/** Tests a state and its commands, in the form that `replicate()` accepts. */
export function testMachine<State extends object, Commands extends Record<string, ReplicatedCommand<State>>>(
  test: MachineTest<State, Commands>,
): Promise<void>;
export async function testMachine<
  State extends object,
  Commands extends Record<string, ReplicatedCommand<State>>,
  Command,
  Result,
  Query,
  Answer,
  Machine,
>(
  test:
    | MachineTest<State, Commands>
    | ServedMachineTest<Command, Result, Query, Answer, Machine>
    | StateMachineTest<Command, Machine>,
): Promise<void> {
  const { seeds = 20, firstSeed = 1 } = test;
  const versions = "state" in test.machine
    ? versionsOf(test as MachineTest<State, Commands>)
    : [machineNodes(test as ServedMachineTest<Command, Result, Query, Answer, Machine>)];
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++) await new Run(seed).run(versions);
}

/** Returns a function that starts a node on the layer that fits the test's machine. */
function machineNodes<Command, Result, Query, Answer, Machine>(
  test: ServedMachineTest<Command, Result, Query, Answer, Machine> | StateMachineTest<Command, Machine>,
): StartNode {
  return (options, onApplied) => {
    const machine = test.machine();
    const start = isServed<Command, Result, Query, Answer>(machine)
      ? servedNodes<Command, Result, Query, Answer, Machine>({ ...test, machine: () => machine })
      : plainNode<Command, Machine>(test, machine);
    return start(options, onApplied);
  };
}

/** Returns the functions that start the nodes of each version of a program, oldest first. */
function versionsOf<State extends object, Commands extends Record<string, ReplicatedCommand<State>>>(
  test: MachineTest<State, Commands>,
): StartNode[] {
  const previous = test.previous as MachineTest<State, Commands> | undefined;
  return [...previous === undefined ? [] : versionsOf(previous), replicatedNodes(test)];
}

class Run {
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
