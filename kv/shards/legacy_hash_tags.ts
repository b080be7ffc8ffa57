/**
 * Keeps the clients, servers and controllers of release 0.1 away from a store with hash tags; see invariants 2 and 3 of
 * `hash_tags.ts`.
 *
 * @module
 */
import { ClerkError } from "../client/errors.ts";
import { hashTagsSince } from "../version.ts";
import type { GroupId, ShardConfiguration, ShardRefusal } from "./config.ts";

/** Returns whether a cluster version, if it is known, predates hash tags. */
export function lacksHashTags(version: number | undefined): boolean {
  return version !== undefined && version < hashTagsSince;
}

/** Why the controller refuses an old client's reads. */
export const oldClientMessage =
  "this sharded store uses hash tags, which this program's release of Balsa lacks; upgrade it to 0.2 or later";

/** Returns why a controller with an old cluster version refuses a configuration. */
export function oldClusterMessage(clusterVersion: number): string {
  return `hash tags need cluster version ${hashTagsSince}, and the controller uses ${clusterVersion}`;
}

/** Returns why a group with an old server cannot join a store with hash tags; null if it has none. */
export function oldServerRefusal(
  group: GroupId,
  servers: readonly { readonly address: string; readonly version?: number }[],
): ShardRefusal | null {
  const old = servers.find(({ version }) => lacksHashTags(version));
  if (old === undefined) return null;
  return { kind: "foreignGroup", group, problem: `${old.address} runs a release without hash tags; upgrade it` };
}

/** Explains a failure to write a configuration if an old controller is its cause; otherwise returns null. */
export function oldControllerError(error: ClerkError, { hashTags, number }: ShardConfiguration): ClerkError | null {
  if (error.code !== "invalid" || !hashTags || number !== 0) return null;
  const text =
    `Cannot create a store with hash tags: the controller must use cluster version ${hashTagsSince}; upgrade all its servers`;
  return new ClerkError("invalid", text, { cause: error });
}
