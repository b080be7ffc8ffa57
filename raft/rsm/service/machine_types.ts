/**
 * One type parameter for the four types of a machine.
 *
 * @module
 */
import type { ServedMachine } from "./served_machine.ts";

/** The types of a {@link ServedMachine}. No value has this type. */
export interface MachineTypes<Command = unknown, Result = unknown, Query = unknown, Answer = unknown> {
  /** What changes the state. */
  readonly command: Command;
  /** What a command returns. */
  readonly result: Result;
  /** What reads the state. */
  readonly query: Query;
  /** What a query returns. */
  readonly answer: Answer;
}

/** A machine with these types. */
export type MachineOf<M extends MachineTypes> = ServedMachine<M["command"], M["result"], M["query"], M["answer"]>;
