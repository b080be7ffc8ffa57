/**
 * Versions: how nodes of several releases work together while a cluster is upgraded, one node after the other.
 *
 * A version is a number. It grows with each release that can write something which the release before cannot read: a kind of
 * command, a form of a log entry or of a snapshot, a message.
 *
 * | where it stands | what it says |
 * |---|---|
 * | in the hello of each connection (`wire/hello.ts`) | the sender understands everything up to this version |
 * | in the configuration: in the log and with each snapshot | from here on the log may have things of this version |
 *
 * **A leader writes nothing that is newer than its configuration.** The first time that something newer is to be written, it asks
 * for a configuration of that version. `members/next_membership.ts` allows it if all members, learners too, are heard and understand
 * it. The number never falls, and no member is taken in that understands less.
 *
 * Why it stands in the log: what members have said is known only to the leader that heard it, and members that are down say
 * nothing. A new leader, a node that was away, and one that begins with a snapshot read the number before they meet anything newer.
 * Why it does not grow by itself once all members understand more: as long as nothing new is in use, each node can go back.
 *
 * **A node that meets a later version than its own** stores entries and votes as before, so the cluster does not miss it. It executes
 * nothing from that entry on, serves no client, hands leadership over, and says which version to start. That happens when an older release is started
 * after something new was used: what a leader has heard of a member cannot tell what its operator starts next.
 *
 * To add an operation: give its definition `since`, one more than {@link currentVersion}, and raise that. For every other new form:
 * - a state in which nothing new was used has the same snapshot as before, byte for byte, and the same digest;
 * - what is new between two nodes is said only to one whose hello has that version.
 *
 * @module
 */

/** What this program understands. */
export const currentVersion = 7;

/** From this version on, peers understand numbered pings and messages in parts; see `wire/frame.ts`. */
export const partsVersion = 5;

/** From this version on, a new or recovered state derives the ids that it issues from the time; see `service/sequence.ts`. */
export const scopedIdsVersion = 7;

/** The first version that can be in one cluster with {@link currentVersion}. */
export const firstVersion = 3;
