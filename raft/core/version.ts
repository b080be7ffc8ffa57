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
 * Hellos alone would not be enough: a new leader has not seen the hellos that its predecessor received, and members
 * that are down send none. So the version is stored in the log. There, a new leader, a node that was offline and a node
 * that starts from a snapshot all read the version before they encounter any feature that requires it. The leader
 * deliberately does not raise the version as soon as all members support a higher one. This delay allows each node to
 * be downgraded as long as no new feature is in use.
 *
 * **A node that encounters a higher version than it supports** continues to store entries and to vote, so it still
 * counts towards the quorum. But it applies nothing from the entry that raised the version onwards, serves no clients,
 * gives up leadership, and reports which version is required. This happens if an operator downgrades a node after a new
 * feature was used. The leader cannot prevent this, because the downgrade happens after the leader has checked the
 * members' versions.
 *
 * Everything that is new since the last release shares one version, {@link currentVersion}. A new operation declares
 * that version in the `since` field of its definition (see CONTRIBUTING.md). Any other new format must follow two
 * rules:
 * - a state machine that uses no new feature must have the same state digest and, byte for byte, the same snapshot as
 *   in the last release;
 * - a new message is sent only to a peer whose hello announces the version that introduced the message.
 *
 * @module
 */

/** The highest cluster version that this release supports. */
export const currentVersion = 7;

/** Since this version, peers support numbered pings and multi-part messages; see `wire/frame.ts`. */
export const partsVersion = 5;

/**
 * Since this version, a new or recovered cluster derives the starting point of its ids (of sessions and leases, for
 * example) from the current time, so that two clusters do not issue the same ids. See `service/sequence.ts`.
 */
export const scopedIdsVersion = 7;

/**
 * Since this version, log entries record jumps of the wall clock, so that a jump does not make leases expire early. See
 * `node/timestamps.ts`.
 */
export const timeStepsVersion = 7;

/** The oldest version that can share a cluster with {@link currentVersion}. */
export const firstVersion = 3;
