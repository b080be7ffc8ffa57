/**
 * What a deploy needs of a node.
 *
 * @module
 */
import type { Service } from "../../rsm/service/server/server.ts";
import type { FeedAnswer, FeedQuery } from "../feed/feed_protocol.ts";
import type { ObjectCommand, ObjectResult } from "../program/object_protocol.ts";
import type { Program, Stored } from "../program/program.ts";
import type { Rollout } from "./rollout.ts";

/** The service of a `replicate()` node. */
export type ObjectService = Service<ObjectCommand, ObjectResult, FeedQuery, FeedAnswer>;

/** The committed state and its program; see `ObjectMachine`. */
export interface DeployedMachine<State extends object> extends Stored<State> {
  readonly program: Program<State>;
  readonly rollout: Rollout;
  readonly isInitialized: boolean;
  readonly isDiscarded: boolean;
  readonly isPrepared: boolean;
  readonly needsMigration: boolean;
  unavailableReason(): string | null;
  /** Returns a copy of the state, on which a trial can run. */
  running(isChecked: boolean): Stored<State> & { tryMigration(nowMs: number): string | null };
}
