/**
 * The addresses of a group's servers in the configuration. When a group joins, the servers at those addresses must
 * identify themselves, because shards assigned to a wrong address would be unavailable. Afterwards the addresses are
 * kept in sync with the group's membership.
 *
 * @module
 */
import { ClerkError } from "../../client/errors.ts";
import type { Connections } from "../connections.ts";
import type { WatchOptions } from "./configuration_watch.ts";
import { reportOf } from "../machine/status.ts";
import { Pause } from "./mover.ts";
import {
  clusterNameOf,
  type GroupId,
  maxServersPerGroup,
  next,
  type ShardChange,
  type ShardConfiguration,
  type ShardRefusal,
} from "../config.ts";
import { type GroupStatus, groupStatusFromReply, groupStatusRequest } from "../protocol.ts";
import { ShapeError } from "../../../raft/encoding/fields.ts";
import { RpcConnectError } from "../../../raft/wire/rpc_client.ts";

/** The identity of a server, or why it is unknown. */
export interface Introduction {
  /** The server's address. */
  readonly address: string;
  /** The server's status, or null if it has not answered. */
  readonly status: GroupStatus | null;
  /** Why the server has not answered. It is empty if the server has answered. */
  readonly reason: string;
  /** Whether a server of another cluster has this address. */
  readonly isOther: boolean;
}

/** Queries all servers of a group concurrently for their identity. */
export async function introductionsOf(
  group: GroupId,
  servers: readonly string[],
  connections: Connections,
  timeoutMs: number,
): Promise<Introduction[]> {
  return await Promise.all(servers.map(async (address): Promise<Introduction> => {
    const destination = { address, clusterName: clusterNameOf(group) };
    try {
      await connections.open(destination);
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      return { address, status: null, reason, isOther: error instanceof RpcConnectError && error.kind === "refused" };
    }
    const reply = await connections.ask(destination, groupStatusRequest, timeoutMs);
    if (reply === null) return { address, status: null, reason: `${address} does not answer`, isOther: false };
    try {
      return { address, status: groupStatusFromReply(reply), reason: "", isOther: false };
    } catch (error) {
      if (!(error instanceof ShapeError)) throw error;
      return {
        address,
        status: null,
        reason: `${address} returned an invalid status: ${error.message}`,
        isOther: false,
      };
    }
  }));
}

/**
 * Returns the id of the group's cluster if a majority of the servers belong to that cluster and the group follows this
 * sharded store's controller. Otherwise returns why the group cannot join, or cannot join yet ("silentGroup"). `store`
 * is null if the sharded store has not been created yet.
 */
export function identityFrom(
  group: GroupId,
  introductions: readonly Introduction[],
  store: string | null,
): string | ShardRefusal {
  const foreign = (problem: string): ShardRefusal => ({ kind: "foreignGroup", group, problem });
  const silent = (problem: string): ShardRefusal => ({ kind: "silentGroup", group, problem });
  const other = introductions.find(({ isOther }) => isOther);
  if (other !== undefined) return foreign(other.reason);
  const found = introductions.flatMap(({ address, status }) => status === null ? [] : [{ address, ...status }]);
  const [first] = found;
  if (first === undefined || 2 * found.length <= introductions.length) {
    return silent(introductions.map(({ reason }) => reason).filter((reason) => reason !== "").join("; "));
  }
  const outsider = found.find(({ clusterId }) => clusterId !== first.clusterId && clusterId !== "");
  if (outsider !== undefined && first.clusterId !== "") {
    return foreign(`${first.address} and ${outsider.address} belong to different clusters`);
  }
  const elsewhere = found.find((status) => status.store !== "" && status.store !== store);
  if (elsewhere !== undefined) return foreign(`${elsewhere.address} belongs to another sharded store`);
  const unready = found.find(({ clusterId }) => clusterId === "");
  if (unready !== undefined) return silent(`${unready.address} has not formed a cluster with the others yet`);
  if (store === null || found.some((status) => status.store === store)) return first.clusterId;
  const problem = found.find((status) => status.problem !== "")?.problem ?? "";
  return silent(
    `it does not follow this controller; were its servers started with the addresses of another controller?${
      problem && ` (${problem})`
    }`,
  );
}

// The group's leader keeps the addresses up to date when members are added, removed or moved.

/** A member of a group, as the group's leader sees it. */
export interface GroupMember {
  readonly name: string;
  /** The address that the other members use. */
  readonly address: string;
  /** Whether the leader is connected to this member. */
  readonly isHeard: boolean;
}

/**
 * Returns the addresses at which clients and other groups can reach a group's members. `found` maps each current
 * address to the name of the server that responded there, or to null if no server of this group did.
 *
 * Clients may need different addresses than the members use, so every address at which a member responds is kept. A
 * running member that responds at none of the current addresses has moved or is new, so the address that the other
 * members use for it is added. The remaining addresses are kept until all members are accounted for, because a member
 * that is down may come back at one of those addresses.
 */
export function addressesOf(members: readonly GroupMember[], found: ReadonlyMap<string, string | null>): string[] {
  const answering = new Set(found.values());
  const moved = members.filter(({ name, address, isHeard }) =>
    isHeard && address !== "" && !answering.has(name) && !found.has(address)
  );
  const isKnown = ({ name, address }: GroupMember): boolean => answering.has(name) || found.has(address);
  const areAllFound = members.every((member) => isKnown(member) || moved.includes(member));
  const kept = [...found].filter(([address, name]) =>
    members.some((member) => member.address === address || member.name === name) || !areAllFound
  );
  return [...kept.map(([address]) => address), ...moved.map(({ address }) => address)];
}

/**
 * Changes the addresses of a group's servers, provided that they still equal `before`. The group's shards are
 * unaffected. The configuration must have at least one group, because the number of a configuration without groups
 * identifies the last copies of the shards and must not change.
 */
export function relocate(
  configuration: ShardConfiguration,
  group: GroupId,
  before: readonly string[],
  servers: readonly string[],
): ShardChange {
  const { groups, known: { [group]: known }, known: all } = configuration;
  if (known === undefined) return { kind: "unknownGroup", group };
  if (Object.keys(groups).length === 0) return { kind: "noGroups" };
  const isSame = (other: readonly string[]): boolean => other.join() === known.servers.join();
  if (known.givenUpAt > 0 || isSame(servers) || !isSame(before) || servers.length > maxServersPerGroup) {
    return { kind: "unchanged", configuration };
  }
  return next(configuration, configuration.shards, {
    groups: Object.hasOwn(groups, group) ? { ...groups, [group]: servers } : groups,
    known: { ...all, [group]: { ...known, servers } },
  });
}

/** Interval between two checks of the members, in milliseconds. */
const addressPollMs = 1_000;

/** Keeps a group's addresses in the configuration up to date as its members change and move. */
export class GroupAddresses {
  readonly #options: WatchOptions;
  readonly #pause: Pause;

  /** Creates the task. Call {@link run} to start it. */
  constructor(options: WatchOptions) {
    this.#options = options;
    this.#pause = new Pause(options.clock);
  }

  /** Call this when the server stops, so that {@link run} returns promptly. */
  wake(): void {
    if (this.#options.leader.stopped.aborted) this.#pause.wake();
  }

  /** Runs until the server stops. */
  async run(): Promise<void> {
    const { machine, leader } = this.#options;
    while (!leader.stopped.aborted) {
      const { configuration } = machine.state;
      if (leader.leads && configuration !== null && machine.isOpenIn(leader.term)) await this.#compare(configuration);
      if (!leader.stopped.aborted) await this.#pause.wait(addressPollMs);
    }
  }

  async #compare(configuration: ShardConfiguration): Promise<void> {
    const { machine: { group }, members, connections, controller, askTimeoutMs } = this.#options;
    const servers = configuration.known[group]?.servers ?? [];
    const present = this.#members;
    const isSame = servers.length === present.length && present.every(({ address }) => servers.includes(address));
    if (servers.length === 0 || isSame) return;
    const report = await reportOf(configuration, group, connections, askTimeoutMs);
    const found = new Map(servers.map((address, at) => {
      const status = report.servers[at] ?? null;
      return [address, status?.clusterId === members.clusterId ? status.id : null] as const;
    }));
    const next = addressesOf(this.#members, found);
    if (next.join() === servers.join()) return;
    try {
      await controller.change(
        (latest) =>
          latest.store === configuration.store
            ? relocate(latest, group, servers, next)
            : { kind: "unknownGroup", group },
        { timeoutMs: 4 * askTimeoutMs },
      );
    } catch (error) {
      // The next poll retries.
      if (!(error instanceof ClerkError)) throw error;
    }
  }

  get #members(): readonly GroupMember[] {
    const { id: own, members } = this.#options;
    const others = members.peers().map(({ id: name, address, connected: isHeard }) => ({ name, address, isHeard }));
    return [{ name: own, address: members.addressOf(members.id) ?? "", isHeard: true }, ...others];
  }
}
