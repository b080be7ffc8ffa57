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
import type { ReplicatedCommand } from "../replicate/program/program.ts";
import { isServed } from "../rsm/service/served_machine.ts";
import { MachineRun } from "./machine_run.ts";
import { plainNode, type StateMachineTest } from "./plain_nodes.ts";
import { type MachineTest, replicatedNodes } from "./replicated_nodes.ts";
import { type ServedMachineTest, servedNodes } from "./served_nodes.ts";
import type { StartNode } from "./tested_node.ts";
import { checks } from "./checks.ts";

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
  checks.test.assert("testMachine()", test);
  const { seeds = 20, firstSeed = 1 } = test;
  const versions = "state" in test.machine
    ? versionsOf(test as MachineTest<State, Commands>)
    : [machineNodes(test as ServedMachineTest<Command, Result, Query, Answer, Machine>)];
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++) await new MachineRun(seed).run(versions);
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
  if (previous !== undefined) checks.test.assert("testMachine()", previous);
  return [...previous === undefined ? [] : versionsOf(previous), replicatedNodes(test)];
}
