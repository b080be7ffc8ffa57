/**
 * What a trial is, and the steps that trials share. Trials spell out the numbers of `docs/limits.md` instead of
 * importing the constants, so that they fail when a constant changes.
 *
 * @module
 */
import { assertEquals, assertRejects } from "@std/assert";
import { ClerkError, type ClerkErrorCode } from "../../../mod.ts";
import type { LinkProfile } from "../slow_link.ts";
import { clerkOf, type Layer, type Target } from "./target.ts";

export const kibibyte = 1024;
export const mebibyte = 1024 * kibibyte;
export const stores: readonly Layer[] = ["plain", "sharded"];

/** How a cluster differs from the default. */
export interface Setup {
  readonly hasTokens?: boolean;
  /** The link between any two nodes. They then also use TLS. */
  readonly link?: LinkProfile;
}

/** Takes one limit to its value, and checks what happens just past it. */
export interface Trial {
  readonly name: string;
  /** The first cell of the limit's row in `docs/limits.md`. */
  readonly row: string;
  readonly layers: readonly Layer[];
  /** For a trial that leaves much behind or needs a setup. The other trials of a layer share a cluster. */
  readonly ownCluster?: Setup;
  /** Whether the page warns that other clients' calls time out and their locks are lost. */
  readonly mayStarveOthers?: boolean;
  /** Whether it kills the leader. The election that follows is not counted. It needs its own cluster. */
  readonly killsLeader?: boolean;
  /** Returns what it has done, or throws. It runs in a process of its own, whose exit closes its connections. */
  readonly run: (target: Target) => Promise<string>;
}

/** Calls `call` with each number below `count`, with `inFlight` calls at a time. Returns the results in order. */
export async function times<Result>(
  count: number,
  inFlight: number,
  call: (at: number) => Promise<Result>,
): Promise<Result[]> {
  const results = new Array<Result>(count);
  const remaining = results.keys();
  await Promise.all(Array.from({ length: inFlight }, async () => {
    for (const at of remaining) results[at] = await call(at);
  }));
  return results;
}

export const keysOf = (prefix: string, length: number): string[] => Array.from({ length }, (_, at) => prefix + at);

/** Stores `count` values of this size, and returns their keys. */
export async function fill(target: Target, prefix: string, count: number, bytes: number): Promise<string[]> {
  await using clerk = clerkOf(target);
  const value = "v".repeat(bytes);
  await times(count, Math.min(256, Math.ceil(mebibyte / bytes)), (at) => clerk.put(prefix + at, value));
  return keysOf(prefix, count);
}

/** Asserts that a Clerk's call fails with this code. */
export async function assertRefused(code: ClerkErrorCode, call: Promise<unknown>): Promise<void> {
  const error = await assertRejects(() => call, ClerkError);
  assertEquals(error.code, code, error.message);
}
