/**
 * How a node's overruns reach a leader: as JSON among the statistics of its status. They are protocol state, but
 * released peers write and read them there, so neither the place nor the format may change.
 *
 * @module
 */
import type { ServiceStatus } from "../../../server/status.ts";

/** The statistics in a status. */
export type Statistics = ServiceStatus["figures"];

type Overrun = readonly [id: string, durationMs: number];

/** Returns what a node with these overruns adds to its statistics. */
export function reportOf(overruns: readonly Overrun[]): Statistics {
  return overruns.length === 0 ? {} : { overruns: JSON.stringify(overruns) };
}

/** Returns the overruns in a voter's status. Returns none if the list is malformed or missing. */
export function overrunsIn(figures: Statistics | null): Overrun[] {
  try {
    const listed = new Map<unknown, unknown>(JSON.parse(String(figures?.overruns ?? "[]")));
    return [...listed].flatMap(([id, ms]) => typeof id === "string" && typeof ms === "number" ? [[id, ms]] : []);
  } catch {
    return [];
  }
}
