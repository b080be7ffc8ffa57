/**
 * The leader's speculative state (`executor.ts`), and the limits on how far it runs ahead of the committed state.
 *
 * @module
 */
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import type { Running } from "../../rsm/service/served_machine.ts";

/** The limits of speculative execution. */
export const thresholds: Readonly<Record<"maxCommands" | "maxBytes" | "maxEntries" | "renewMs", number>> =
  defineThresholds("leaderRuns", {
    /** Maximum number of commands in an entry, and maximum size of its changes and results in bytes. */
    maxCommands: { normal: 1024, tiny: 1 },
    maxBytes: { normal: 256 * 1024, tiny: 32 },
    /** Maximum number of entries in flight. If the limit is 1, each entry waits until the previous entry is committed. */
    maxEntries: { normal: 16, tiny: 1 },
    /**
     * Interval, in milliseconds, at which the speculative copy is compared with the committed state and recreated. A new
     * copy shares its memory with the committed state, but data that changes afterwards is stored twice. Recreating the
     * copy frees the duplicates.
     */
    renewMs: { normal: 10_000, tiny: 50 },
  });

/** The leader's copy of the state, including uncommitted changes. */
export interface SpeculativeState<Command, Result> {
  state: Running<Command, Result>;
  /** The term in which the copy was created. */
  readonly term: number;
  /** The id of the last entry that was computed on the copy. */
  last: number;
  /** The cluster time that was passed to the most recent commands, in milliseconds. */
  timeMs: number;
  /** When to recreate the copy, in monotonic milliseconds. */
  renewAtMs: number;
}
