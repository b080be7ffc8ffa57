/**
 * Cluster versions: how nodes of different releases work together during a rolling upgrade.
 *
 * The version increases with each release that can write something that the previous release cannot read: a new command, a
 * new format of log entry or snapshot, or a new message.
 *
 * | where it appears | meaning |
 * |---|---|
 * | in the hello of each connection (`wire/hello.ts`) | the sender supports everything up to this version |
 * | in the configuration, stored in the log and in each snapshot | later entries may use features of this version |
 *
 * **A leader writes nothing that is newer than its configuration's version.** Before the leader first uses a newer
 * feature, it proposes a configuration with the version that the feature requires. `members/next_membership.ts` allows
 * this if all members, including learners, are reachable and support the version. The version never decreases, and a
 * node that does not support the version cannot join.
 *
 * The version is in the log because only the leader that received the hellos knows what the members support, and
 * members that are down report nothing. A new leader, a node that was offline and a node that starts from a snapshot
 * all read the version before they encounter anything newer. The leader deliberately does not raise the version as
 * soon as all members support a higher one. This delay allows each node to be downgraded as long as no new feature is
 * in use.
 *
 * **A node that encounters a higher version than it supports** continues to store entries and to vote, so it still
 * counts towards the quorum. But it applies nothing from the entry that raised the version onwards, serves no clients,
 * gives up leadership, and reports which version is required. This happens if an operator downgrades a node after a new
 * feature was used. Checking the version in the member's earlier hello cannot prevent such a downgrade.
 *
 * Everything that is new since the last release shares one version, {@link currentVersion}. An operation states its
 * version in `since` (see CONTRIBUTING.md). For any other new format:
 * - a state that uses no new feature must have the same digest and, byte for byte, the same snapshot as in the last
 *   release;
 * - a new message is sent only to a peer whose hello announces the version that introduced the message.
 *
 * @module
 */

/** The highest cluster version that this release supports. */
export const currentVersion = 7;

/** Since this version, peers support numbered pings and multi-part messages; see `wire/frame.ts`. */
export const partsVersion = 5;

/**
 * Since this version, the ids that a new or recovered cluster issues are derived from the current time. See
 * `service/sequence.ts`.
 */
export const scopedIdsVersion = 7;

/** Since this version, entries mark steps of cluster time, and leases do not count them. See `node/timestamps.ts`. */
export const timeStepsVersion = 7;

/** The oldest version that can share a cluster with {@link currentVersion}. */
export const firstVersion = 3;
