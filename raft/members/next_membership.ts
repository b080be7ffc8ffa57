/**
 * Decides the next membership change on the leader. Pure functions of the configuration and the members' state. Each change
 * uses joint consensus (thesis section 4.3).
 *
 * Automatic changes:
 * - A learner that has caught up becomes a voter, and replaces earlier directories with its name.
 * - An empty directory at a member's own address replaces that member, first as a learner, once the member has been silent for
 *   an election timeout. If the member returns first, the learner is removed.
 * - A member that is reached at a new address, which it announces itself, gets that address.
 *
 * A change starts only if the reachable members can commit it. Otherwise it would block all later changes.
 *
 * @module
 */
import { hasQuorum, jointConfiguration, type Membership, membersOf } from "../core/configuration.ts";
import { type Configuration, nameOf, type NodeId } from "../core/types.ts";
import type { MemberChange } from "./protocol.ts";

/** The leader's view of the cluster. */
export interface LeaderView {
  /** The leader. */
  readonly self: NodeId;
  /** The latest configuration; it is committed and not joint. */
  readonly configuration: Configuration;
  /** Returns whether a member was heard from within the last election timeout; true for the leader itself. */
  readonly isHeard: (id: NodeId) => boolean;
  /** Returns the version that a member supports, as in its hello to the leader; 0 if it is not connected. */
  readonly versionOf: (id: NodeId) => number;
  /** Returns whether a learner has all entries that the leader's log had one election timeout ago. */
  readonly hasCaughtUp: (id: NodeId) => boolean;
  /** Returns the new directory that answers at a member's address and could replace it; null for none. */
  readonly newcomerInPlaceOf: (id: NodeId) => NodeId | null;
  /** Returns the address that a member announces, if it is connected there; otherwise null. */
  readonly confirmedAddress: (id: NodeId) => string | null;
  /** Returns the address for a name in this node's own `--peers`; "" if there is none. */
  readonly configuredAddress: (name: string) => string;
}

/** A membership change and its reason. */
export interface NextMembership {
  /** The reason, for logs. */
  readonly reason: string;
  /** The members after the change. */
  readonly membership: Membership;
}

/** A change that cannot be made. */
interface RefusedChange {
  /** Why, and what to do instead. */
  readonly refused: string;
  /** Whether the only reason is that voters do not answer. */
  readonly isUnreachable?: boolean;
}

/** How many former addresses a configuration keeps. */
const maxFormerAddresses = 32;

/** Returns the next automatic change; null if there is none. */
export function nextMembership(view: LeaderView): NextMembership | null {
  const candidates = [...returned(view), ...replaced(view), ...promoted(view), ...moved(view)];
  return candidates.find(({ membership }) => canCommit(view, membership)) ?? null;
}

/** Removes learners that were to replace a member which has returned. */
function* returned({ configuration, isHeard }: LeaderView): Generator<NextMembership> {
  const { voters, learners, addresses } = configuration;
  for (const learner of learners) {
    const member = voters.find((voter) => nameOf(voter) === nameOf(learner));
    // An operator has added the learner at another address: see "move".
    if (member === undefined || addresses.get(member) !== addresses.get(learner) || !isHeard(member)) continue;
    yield {
      reason: `${member} is back, so ${learner} is not needed in its place`,
      membership: membershipOf(configuration, voters, learners.filter((id) => id !== learner)),
    };
  }
}

/** Adds empty directories that answer in place of a silent member. */
function* replaced({ self, configuration, isHeard, newcomerInPlaceOf }: LeaderView): Generator<NextMembership> {
  const { voters, learners, addresses } = configuration;
  const hasReplacement = (id: NodeId): boolean =>
    learners.some((other) => other !== id && nameOf(other) === nameOf(id));
  for (const id of membersOf(configuration)) {
    const address = addresses.get(id) ?? "";
    const newcomer = newcomerInPlaceOf(id);
    const isInPlace = newcomer !== null && newcomer !== id && nameOf(newcomer) === nameOf(id);
    if (!isInPlace || id === self || isHeard(id) || (voters.includes(id) && hasReplacement(id))) continue;
    yield {
      reason: `${newcomer} is replacing ${id} at ${address}: it becomes a learner`,
      membership: membershipOf(
        configuration,
        voters,
        [...learners.filter((other) => other !== id), newcomer],
        new Map([[newcomer, address]]),
      ),
    };
  }
}

/** Promotes learners that have caught up. */
function* promoted({ configuration, isHeard, hasCaughtUp }: LeaderView): Generator<NextMembership> {
  const { voters, learners } = configuration;
  for (const learner of learners) {
    if (!isHeard(learner) || !hasCaughtUp(learner)) continue;
    const former = voters.filter((id) => nameOf(id) === nameOf(learner));
    const place = former.length === 0 ? "" : ` in place of ${former.join(" and ")}`;
    yield {
      reason: `${learner} has caught up: it becomes a voter${place}`,
      membership: membershipOf(
        configuration,
        [...voters.filter((id) => !former.includes(id)), learner],
        learners.filter((id) => id !== learner),
      ),
    };
  }
}

/** Updates the addresses of all members that have moved, in one change: two members may have swapped addresses. */
function* moved({ configuration, confirmedAddress }: LeaderView): Generator<NextMembership> {
  const { voters, learners, addresses } = configuration;
  const changed = new Map<NodeId, string>();
  for (const id of membersOf(configuration)) {
    const address = confirmedAddress(id);
    if (address !== null && address !== addresses.get(id)) changed.set(id, address);
  }
  if (changed.size === 0) return;
  const moves = [...changed].map(([id, address]) => `${id} is reached at ${address} now, not at ${addresses.get(id)}`);
  yield { reason: moves.join("; "), membership: membershipOf(configuration, voters, learners, changed) };
}

/** Returns why an operator's change is invalid, regardless of which node is at its address; null if it may be valid. */
export function validateChange(
  configuration: Configuration,
  { action, name, address }: MemberChange,
): RefusedChange | null {
  const { addresses } = configuration;
  const own = membersOf(configuration).find((id) => nameOf(id) === name);
  if (action !== "add" && own === undefined) {
    return { refused: `the cluster has no member ${name}; its members are ${namesOf(configuration).join(", ")}` };
  }
  if (action === "remove") return null;
  const holder = membersOf(configuration).find((id) => addresses.get(id) === address && nameOf(id) !== name);
  if (holder !== undefined) return { refused: `${address} is the address of member ${nameOf(holder)}` };
  if (action !== "add" || own === undefined) return null;
  const where = addresses.get(own);
  const advice = where === address ? "" : `; to move it: balsa member move ${name} ${address}`;
  return { refused: `${name} is already a member, at ${where}${advice}` };
}

/** Returns the members after an operator's change. `found` is the member id of the node at its address. */
export function changedMembership(
  view: LeaderView,
  { action, name, address }: MemberChange,
  found: NodeId,
): NextMembership | RefusedChange {
  const { configuration } = view;
  const { voters, learners, addresses } = configuration;
  const invalid = validateChange(configuration, { action, name, address });
  if (invalid !== null) return invalid;
  const own = membersOf(configuration).filter((id) => nameOf(id) === name);
  // This address is now outdated. Unless it is listed as such, it would be taken for a proxy's, and no other address
  // would be dialled.
  const outdated = [view.configuredAddress(name)];
  let next: NextMembership;
  if (action === "remove") {
    const [stay, rest] = [voters, learners].map((ids) => ids.filter((id) => !own.includes(id)));
    if (stay === undefined || stay.length === 0) return { refused: `${name} is the last voter` };
    next = { reason: `${name} is removed`, membership: membershipOf(configuration, stay, rest ?? []) };
  } else if (own.includes(found)) {
    if (addresses.get(found) === address) return { refused: `${name} is already at ${address}` };
    next = {
      reason: `${name} moves to ${address}`,
      membership: membershipOf(configuration, voters, learners, new Map([[found, address]]), outdated),
    };
  } else {
    const others = learners.filter((id) => !own.includes(id));
    next = {
      reason: `${name} at ${address} becomes a learner`,
      membership: membershipOf(configuration, voters, [...others, found], new Map([[found, address]]), outdated),
    };
  }
  if (canCommit(view, next.membership)) return next;
  const silent = voters.filter((id) => !view.isHeard(id)).map(nameOf);
  return {
    refused: `too few voters would be left for a quorum: ${silent.join(", ")} ${
      silent.length === 1 ? "does" : "do"
    } not answer. Start ${silent.length === 1 ? "it" : "them"} first`,
    isUnreachable: true,
  };
}

/** Returns the same members with a later version of the log, if all of them answer and support it; see `core/version.ts`. */
export function withVersion(
  { configuration, isHeard, versionOf }: LeaderView,
  version: number,
): NextMembership | RefusedChange {
  const members = membersOf(configuration);
  const silent = members.filter((id) => !isHeard(id));
  const older = members.filter((id) => isHeard(id) && versionOf(id) < version);
  if (silent.length + older.length === 0) {
    return {
      reason: `all members understand version ${version}: the cluster uses it from now on`,
      membership: { ...configuration, version },
    };
  }
  const problems = [
    ...older.map((id) => `${nameOf(id)} runs version ${versionOf(id)}: start it with a newer Balsa`),
    ...silent.map((id) => `${nameOf(id)} does not answer: start it, or remove it`),
  ];
  return {
    refused: `all members must understand version ${version} for that; ${problems.join("; ")}`,
    isUnreachable: older.length === 0,
  };
}

/** Returns the waiting message of a node whose version is older than its cluster's. */
export function olderText(id: NodeId, version: number, configuration: Configuration): string {
  return `${nameOf(id)} waits: the cluster uses version ${configuration.version}, ` +
    `and this Balsa understands ${version}. ` +
    "Start the node with a newer one; until then it stores the entries that it receives, but serves nothing";
}

/** Returns the commands that add nodes, given as name and address, to a cluster. */
export function addText(
  { addresses }: Configuration,
  ...nodes: readonly (readonly [name: string, address: string])[]
): string {
  const servers = [...addresses.values()].sort().join();
  const commands = nodes.map(([name, address]) => `balsa member add ${name} ${address} --servers ${servers}`);
  return `run: ${commands.join("; ")} (in a program: MembersClient.add)`;
}

/** Returns the names of all members, sorted. */
export function namesOf(configuration: Configuration): string[] {
  return [...new Set(membersOf(configuration).map(nameOf))].sort();
}

function membershipOf(
  configuration: Configuration,
  voters: readonly NodeId[],
  learners: readonly NodeId[],
  changed: ReadonlyMap<NodeId, string> = new Map(),
  outdated: readonly string[] = [],
): Membership {
  const all = new Map([...configuration.addresses, ...changed]);
  const addresses = new Map([...voters, ...learners].map((id) => [id, all.get(id) ?? ""]));
  const inUse = [...addresses.values()];
  const former = [...outdated, ...configuration.addresses.values(), ...configuration.formerAddresses];
  const formerAddresses = [...new Set(former)].filter((address) => address !== "" && !inUse.includes(address));
  return { voters, learners, addresses, formerAddresses: formerAddresses.slice(0, maxFormerAddresses) };
}

function canCommit({ configuration, isHeard }: LeaderView, membership: Membership): boolean {
  return hasQuorum(jointConfiguration(configuration, membership), isHeard);
}
