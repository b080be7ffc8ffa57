/**
 * How far a change of members has come, by the leader's list of members.
 *
 * @module
 */
import { isLoopback, parseAddress } from "../../common/ports/network.ts";
import type { MemberChange } from "../shared/protocol.ts";
import type { Member, MemberList } from "./member_list.ts";

/** The steps of a change, in order. A change can return to "none" if the leader fails before committing it. */
export const steps = { none: 0, started: 1, learner: 2, caughtUp: 3, done: 4 } as const;

/** The progress of a change. */
export interface Progress {
  readonly step: typeof steps[keyof typeof steps];
  readonly text: string;
  /** The new member, if it has the log but no vote. Only the member itself knows whether it can serve. */
  readonly learner?: Member;
}

/** `goalIndex` is what a non-voter must store. */
export function progressOf(change: MemberChange, { members, commitIndex }: MemberList, goalIndex: number): Progress {
  const { action, name } = change;
  const own = members.filter((member) => member.name === name);
  const voters = members.filter(({ role }) => role === "voter").length;
  const quorum = voters === 1
    ? "1 voter decides alone"
    : `${voters} voters, of which ${Math.floor(voters / 2) + 1} must agree`;
  if (action === "remove") {
    if (own.length > 0) return { step: steps.none, text: "" };
    return { step: steps.done, text: `${name} has left: ${quorum}` };
  }
  const target = own.find((member) => isResultOf(change, member));
  if (target === undefined) return { step: steps.none, text: "" };
  if (target.role === "voter" && own.length === 1) return { step: steps.done, text: `${name} votes: ${quorum}` };
  if (!target.isHeard) return { step: steps.started, text: describeUnheard(target, members) };
  if (target.isNonVoter && target.matchIndex >= goalIndex) {
    return { step: steps.done, text: `${name} is a non-voter: ${quorum}`, learner: target };
  }
  if (target.matchIndex >= commitIndex) return { step: steps.caughtUp, text: `${name} has caught up`, learner: target };
  return { step: steps.learner, text: `${name} is a learner: it has ${target.matchIndex} of ${commitIndex} entries` };
}

/** A member replies on a connection of its own, so its silence may also mean that the leader's address is wrong. */
function describeUnheard({ name, address }: Member, members: readonly Member[]): string {
  const silent = `${name} does not answer at ${address}`;
  const leader = members.find(({ isLeader }) => isLeader);
  if (leader === undefined || leader.address === "" || address === "") return silent;
  const isLocal = (place: string): boolean => isLoopback(parseAddress(place).hostname);
  if (!isLocal(leader.address) || isLocal(address)) {
    return `${silent}, or cannot reach ${leader.name} at ${leader.address}`;
  }
  return `${name} must reach the leader ${leader.name} at ${leader.address}, a loopback address. If they are on ` +
    `different machines, restart ${leader.name} with --advertise HOST:PORT`;
}

/** Whether a member with the name in `change` has the address and the mark that the change asks for. */
function isResultOf({ action, address }: MemberChange, member: Member): boolean {
  const isMarked = member.isNonVoter === true;
  if (action === "promote") return !isMarked;
  if (member.address !== address) return false;
  return action === "move" || isMarked === (action === "addNonVoter");
}
