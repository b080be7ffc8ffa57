/**
 * During a deploy, a node shows the initial value of a new top-level field before any leader has stored the field. That
 * is right only if every node has the same value. This module finds the fields for which that does not hold.
 *
 * @module
 */
import type { ClusterStatus } from "../../server/status.ts";
import type { Program, Stored } from "../program/program.ts";
import { PlainState } from "../state/state.ts";

function digestOf(state: PlainState<object>, field: string): number {
  return new PlainState({ value: state.field(field) }).digest();
}

/**
 * Returns a digest of each field that is not stored yet, for the node's status. A digest has only 8 bits, because the
 * value may be a secret.
 */
export function newFieldStatistics<State extends object>(
  program: Program<State>,
  stored: Stored<State>,
): { newFields?: string } {
  const digests = program.absentFields(stored).map((field) => [field, digestOf(program.initial, field) & 0xff]);
  return digests.length === 0 ? {} : { newFields: JSON.stringify(Object.fromEntries(digests)) };
}

/**
 * Returns a function that says whether a second call of `state` gives a field the same value. It warns about a field
 * that differs between the calls, or between the members.
 */
export function constantFields<State extends object>(
  program: Program<State>,
  state: () => State,
  clusterStatus: () => Promise<ClusterStatus>,
): (field: string) => boolean {
  const known = new Map<string, boolean>();
  const warn = (field: string, where: string): void =>
    program.emit(
      "fieldDiffers",
      `The initial value of the new field ${
        JSON.stringify(field)
      } differs ${where}, and the cluster will store only one of ` +
        "them. Give it a constant in state(), and assign the real value in a migration",
    );
  const warnIfDisputed = async (field: string): Promise<void> => {
    if (isDisputed(await clusterStatus(), field)) warn(field, "between the nodes");
  };
  return (field) => {
    if (known.has(field)) return known.get(field) === true;
    const isConstant = digestOf(program.initial, field) === digestOf(new PlainState(state()), field);
    known.set(field, isConstant);
    if (!isConstant) warn(field, "between calls of state()");
    else void warnIfDisputed(field).catch(() => {});
    return isConstant;
  };
}

function isDisputed({ members }: ClusterStatus, field: string): boolean {
  const digests = members.flatMap((member) =>
    member.kind === "up" ? Object.entries(JSON.parse(String(member.status.figures.newFields ?? "{}"))) : []
  );
  return new Set(digests.filter(([name]) => name === field).map(([, digest]) => digest)).size > 1;
}
