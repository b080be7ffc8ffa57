/**
 * Runs the state and commands of `replicate()` for `testMachine`.
 *
 * @module
 */
import { ObjectMachine } from "../replicate/object_machine.ts";
import { migrationIndex } from "../replicate/program/job_record.ts";
import type { ObjectCommand } from "../replicate/program/object_protocol.ts";
import { type ProgramOptions, type ReplicatedCommand, requiredVersion } from "../replicate/program/program.ts";
import { tables } from "../replicate/program/system_area.ts";
import type { ReplicatedArgument } from "../replicate/program/calls.ts";
import { serveObject } from "../replicate/replicate.ts";
import { StateError } from "../replicate/state/copy.ts";
import { decodePlain } from "../replicate/state/codec.ts";
import { timeOf } from "../rsm/service/records.ts";
import { realPlatform } from "../server/open.ts";
import type { SeededRandom } from "./seeded_random.ts";
import { observe } from "./served_nodes.ts";
import { withPlatform } from "./simulated_globals.ts";
import { MachineTestError, type MachineTestRuns, type StartNode } from "./tested_node.ts";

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
