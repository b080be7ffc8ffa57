/**
 * Keeps a group's addresses up to date in the sharded store's configuration. The group's leader updates them when
 * members are added or removed, or move to another address. It adds no non-voter. In this file, "the configuration"
 * always means the sharded store's configuration, never the Raft membership.
 *
 * The group's log has the addresses at which the members reach each other. The configuration has the addresses that
 * clients and other groups use. The two may differ, for example if clients connect through a proxy. An address is
 * called *separate* if it is in the configuration but was never in the log. To find out which member is behind a
 * separate address, the leader sends a *probe* (a status request) to it.
 *
 * **An unanswered probe proves nothing**: the network may lose it, and a server may be unable to reach the clients'
 * addresses at all. So the configuration is changed only on evidence: a membership change in the log, or an answer to a
 * probe.
 *
 * @module
 */
import { ClerkError } from "../../client/errors.ts";
import { relocate } from "./addresses.ts";
import type { WatchOptions } from "./configuration_watch.ts";
import { askStatus } from "../reports.ts";
import { Pause } from "./pause.ts";
import { clusterNameOf, type ShardConfiguration } from "../config.ts";
import { type Configuration, nameOf } from "../../../raft/core/types.ts";

/** A member of a group, as the group's leader sees it. */
export interface GroupMember {
  readonly name: string;
  /** Its address in the group's log. */
  readonly address: string;
  /** Whether the leader is connected to this member. */
  readonly isHeard: boolean;
  /** Whether it was added or has moved since the configuration's addresses were last verified. */
  readonly isNew: boolean;
}

/** What a group's leader knows about the group's addresses. */
export interface AddressEvidence {
  readonly members: readonly GroupMember[];
  /** Addresses that members no longer use, according to the group's log. */
  readonly former: readonly string[];
  /** Whether a member was added, removed or moved since the configuration's addresses were last verified. */
  readonly hasChanged: boolean;
  /**
   * Maps each address in the configuration to the name of the server that answered a probe there. The value is null if
   * there was no answer. It is also null for a member's current address in the log, because such an address is not
   * probed.
   */
  readonly found: ReadonlyMap<string, string | null>;
}

/**
 * Returns the addresses that the configuration should have, and whether every member is reachable at one of them.
 *
 * - A member's address in the log is added, unless the member answers at a separate address. But if some separate
 *   address does not answer, any member could be behind it. In that case, a member's address is added only if the
 *   member is new (`isNew`) and connected to the leader.
 * - An address is removed only if the remaining addresses lead to all members. A separate address that does not answer
 *   is removed only after a membership change.
 */
export function addressesOf(
  { members, former, hasChanged, found }: AddressEvidence,
): { readonly servers: readonly string[]; readonly isComplete: boolean } {
  const isLogged = (address: string): boolean => members.some((member) => member.address === address);
  const separate = new Map([...found].filter(([address]) => !isLogged(address) && !former.includes(address)));
  const answers = new Set(separate.values());
  const missing = members.filter(({ name, address }) => !found.has(address) && !answers.has(name));
  const isEverySeparateKnown = !answers.has(null);
  const shouldAdd = ({ address, isNew, isHeard }: GroupMember): boolean => {
    if (address === "") return false;
    if (isEverySeparateKnown) return true;
    return isNew && isHeard;
  };
  const added = missing.filter(shouldAdd);
  const isComplete = added.length === missing.length;
  const shouldKeep = (address: string, name: string | null): boolean => {
    if (!isComplete || isLogged(address)) return true;
    if (name === null) return separate.has(address) && !hasChanged;
    return members.some((member) => member.name === name);
  };
  const kept = [...found].filter(([address, name]) => shouldKeep(address, name));
  const servers = new Set([...kept.map(([address]) => address), ...added.map(({ address }) => address)]);
  return { servers: [...servers], isComplete };
}

/** Interval between two checks of the members, in milliseconds. */
const addressPollMs = 1_000;

/**
 * After a membership change, the number of probes that an address may leave unanswered before it can be removed from
 * the configuration.
 */
const maxProbes = 5;

/** Keeps a group's addresses in the configuration up to date as its members change and move. */
export class AddressWatch {
  readonly #options: WatchOptions;
  readonly #pause: Pause;
  /**
   * The members' names and addresses when the configuration's addresses were last verified. Membership changes are
   * detected by comparing with this set. It is null until the group has joined the store. Followers record this too,
   * because they may become the leader in the middle of a change.
   */
  #baseline: ReadonlySet<string> | null = null;
  /** The configuration's addresses when they were last verified, joined by commas. See {@link #baseline}. */
  #verified = "";

  /** Creates the task. Call {@link run} to start it. */
  constructor(options: WatchOptions) {
    this.#options = options;
    this.#pause = new Pause(options.clock);
  }

  /** Call this when the group gets a configuration, and when the server stops, so that {@link run} returns promptly. */
  wake(): void {
    const { machine, leader } = this.#options;
    if (leader.stopped.aborted) this.#pause.wake();
    // Record the baseline as soon as the group has joined the store, because its members may change before the next
    // poll.
    else if (machine.state.configuration?.known[machine.group] !== undefined) this.#baseline ??= this.#firstBaseline();
  }

  /** Runs until the server stops. */
  async run(): Promise<void> {
    const { machine, leader } = this.#options;
    while (!leader.stopped.aborted) {
      this.wake();
      const { configuration } = machine.state;
      const baseline = this.#baseline;
      if (configuration !== null && baseline !== null && leader.leads && machine.isOpenIn(leader.term)) {
        await this.#compare(configuration, baseline);
      }
      if (!leader.stopped.aborted) await this.#pause.wait(addressPollMs);
    }
  }

  /**
   * Returns the initial baseline: the members with which this server started. If this server was just added to a
   * running group, it has never seen the earlier membership. It then leaves itself out of the baseline, so that it
   * counts as a new member.
   */
  #firstBaseline(): ReadonlySet<string> {
    const { id, members: { options: { peers, stored } } } = this.#options;
    if (stored.voters.length > 0) return new Set(this.#members(stored).map(keyOf));
    return new Set(this.#members().filter(({ name }) => peers !== null || name !== id).map(keyOf));
  }

  async #compare(configuration: ShardConfiguration, baseline: ReadonlySet<string>): Promise<void> {
    const { machine: { group }, members: cluster, controller, controllerTimeoutMs } = this.#options;
    const before = configuration.known[group]?.servers ?? [];
    const logged = cluster.configuration;
    const voting = this.#members().map((member) => ({ ...member, isNew: !baseline.has(keyOf(member)) }));
    const members = [...voting, ...listedNonVoters(logged, before)];
    const present = new Set(voting.map(keyOf));
    const hasChanged = present.size !== baseline.size || members.some(({ isNew }) => isNew);
    const isVerified = !hasChanged && before.join() === this.#verified;
    if (before.length === 0 || isVerified) return;
    const former = logged.formerAddresses;
    const unlisted = before.filter((address) => !members.some((member) => member.address === address));
    const probes = hasChanged || unlisted.some((address) => former.includes(address)) ? maxProbes : 1;
    const names = await this.#probe(unlisted, probes);
    if (cluster.configuration !== logged || !this.#options.leader.leads) return;
    const found = new Map(before.map((address) => [address, names.get(address) ?? null]));
    const { servers, isComplete } = addressesOf({ members, former, hasChanged, found });
    if (servers.join() === before.join()) {
      if (isComplete) {
        this.#baseline = present;
        this.#verified = before.join();
      }
      return;
    }
    try {
      await controller.change(
        (latest) =>
          latest.store === configuration.store
            ? relocate(latest, group, before, servers)
            : { kind: "unknownGroup", group },
        { timeoutMs: controllerTimeoutMs },
      );
    } catch (error) {
      // The next poll retries.
      if (!(error instanceof ClerkError)) throw error;
    }
  }

  /** Returns the names of this group's servers that answer, by address. Probes each address up to `count` times. */
  async #probe(addresses: readonly string[], count: number): Promise<ReadonlyMap<string, string>> {
    const { machine: { group }, leader, members, connections, askTimeoutMs } = this.#options;
    const names = new Map<string, string>();
    await Promise.all(addresses.map(async (address) => {
      const server = { address, clusterName: clusterNameOf(group), clusterId: members.clusterId };
      for (let sent = 0; sent < count && !names.has(address) && leader.leads; sent++) {
        const status = await askStatus(server, connections, askTimeoutMs);
        if (status?.clusterId === members.clusterId) names.set(address, status.id);
      }
    }));
    return names;
  }

  /** Returns the members, except the non-voters. */
  #members({ addresses, nonVoters = [] } = this.#options.members.configuration): Omit<GroupMember, "isNew">[] {
    const { id: own, members } = this.#options;
    const heard = [own, ...members.peers().filter(({ connected }) => connected).map(({ id }) => id)];
    return [...addresses].filter(([id]) => !nonVoters.includes(id)).map(([id, address]) => (
      { name: nameOf(id), address, isHeard: heard.includes(nameOf(id)) }
    ));
  }
}

/**
 * Returns the non-voters that an operator has put among the group's `servers`. The others are not added, because every
 * client dials all servers, and a dead one would delay its calls.
 */
function listedNonVoters({ nonVoters = [], addresses }: Configuration, servers: readonly string[]): GroupMember[] {
  return nonVoters
    .map((id) => ({ name: nameOf(id), address: addresses.get(id) ?? "", isHeard: false, isNew: false }))
    .filter(({ address }) => servers.includes(address));
}

/**
 * Identifies a member by name and address. The member id is not used, because it changes when the member's disk is
 * replaced.
 */
function keyOf({ name, address }: Pick<GroupMember, "name" | "address">): string {
  return `${name} ${address}`;
}
