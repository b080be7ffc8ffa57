/**
 * The rules for the non-voters of a configuration. They do not use the core's helpers, which are under test.
 *
 * @module
 */
import { type Configuration, nameOf, type NodeId } from "../../../raft/core/types.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { Violation } from "../checks/violation.ts";

/** Returns the names of the non-voters. */
export function markedNames({ nonVoters = [] }: Configuration): string[] {
  return nonVoters.map(nameOf);
}

/** Returns the names of all other members. */
export function unmarkedNames({ voters, outgoing, learners, nonVoters = [] }: Configuration): string[] {
  const isUnmarked = (id: NodeId): boolean => !nonVoters.includes(id);
  return [...voters, ...outgoing, ...learners.filter(isUnmarked)].map(nameOf);
}

/** Returns what is wrong with the non-voters of one configuration, or null. */
export function markProblem(configuration: Configuration): string | null {
  const { learners, nonVoters = [] } = configuration;
  const stray = nonVoters.find((id) => !learners.includes(id));
  if (stray !== undefined) return `the non-voter ${stray} is not a learner`;
  const both = markedNames(configuration).find((name) => unmarkedNames(configuration).includes(name));
  return both === undefined ? null : `${both} is a non-voter, and also votes or may be promoted`;
}

/** Interval between two checks of {@link watchMarks}, in milliseconds. */
const pollMs = 50;

/**
 * For runs without the invariant monitor: keeps checking the configuration of each running node. A member for which
 * `mustBeMarked` is true must be a non-voter.
 */
export function watchMarks(
  simulation: Simulation,
  configurations: () => readonly Configuration[],
  mustBeMarked: (name: string) => boolean,
): void {
  const problemOf = (configuration: Configuration): string | null => {
    const name = unmarkedNames(configuration).find(mustBeMarked);
    return name === undefined ? markProblem(configuration) : `${name} is no longer a non-voter, but was not promoted`;
  };
  const check = (): void => {
    const problem = configurations().map(problemOf).find((one) => one !== null);
    if (problem === undefined) simulation.scheduler.after(pollMs, check);
    else simulation.scheduler.fail(new Violation("non-voters", problem));
  };
  check();
}
