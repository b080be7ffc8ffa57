/**
 * What a node knows of its cluster: who the members are by its own log, and where it reaches them. The other parts of the
 * membership share it.
 *
 * @module
 */
import { emptyConfiguration, membersOf } from "../core/configuration.ts";
import { type Configuration, nameOf, type NodeId } from "../core/types.ts";
import type { OpenStorageOptions } from "./open_storage.ts";
import { NodeClient } from "./protocol.ts";
import type { ClusterView } from "../node/members_port.ts";
import type { Random } from "../ports/clock.ts";
import type { MetaFile } from "../storage/meta.ts";
import { anonymousHello, type Caller, type ConnectionRole, type Hello } from "../wire/hello.ts";
import type { TcpTransport } from "../wire/tcp_transport.ts";

/**
 * If a member is connected to this node for this time, in milliseconds, but does not answer at its address in `--peers`, it has
 * moved. If the network is cut in both directions, its connection ends sooner: see `peerKeepaliveMs`.
 */
const maxDeafMs = 5_000;

/** Why a leader does not change members for a caller. */
export interface OperatorRefusal {
  /** "busy" if a retry may succeed. */
  readonly kind: "refused" | "busy";
  /** The reason in words. */
  readonly reason: string;
}

/** This node, and what it was told when it started. */
export interface MembersOptions
  extends Pick<OpenStorageOptions, "contacts" | "network" | "clock" | "electionTimeoutMs" | "tell" | "metrics"> {
  /** The identity of this node's directory. */
  readonly meta: MetaFile;
  /** The version that this node supports; see `core/version.ts`. */
  readonly version: number;
  /** Addresses in `--peers` by name, including this node's; null for a node started with `--join`. */
  readonly peers: Readonly<Record<string, string>> | null;
  /** Returns this node's own address. */
  readonly address: () => string;
  /** Randomness, for ids. */
  readonly random: Random;
  /** The latest configuration that the node's log had when it started. */
  readonly stored: Configuration;
  /** Timeout for reaching one node, in milliseconds. */
  readonly askTimeoutMs: number;
  /** Returns why a caller may not change members; null if it may. */
  readonly authorizeOperator?: (caller: Caller) => OperatorRefusal | null;
}

/** A node's knowledge of its cluster. */
export class KnownCluster {
  /** This node, and what it was told. */
  readonly options: MembersOptions;
  /** The names in its `--peers`, sorted; none for a node started with `--join`. */
  readonly names: readonly string[];
  /** The connections to the members; null until the port is open. */
  protected transport: TcpTransport | null = null;
  /** The leader, and the latest configuration in this node's log. */
  protected view: ClusterView = { leader: null, configuration: emptyConfiguration };
  /** Distinguishes this process from another one with the same member id. */
  readonly #run: number;
  /** Addresses of members, as reported by contacts of a node without a configuration. */
  readonly #reported = new Map<NodeId, string>();
  /** The address in each member's last request. */
  readonly #askedAt = new Map<NodeId, string>();
  /** Addresses in `--peers` at which a member did not answer although it was connected to this node. */
  readonly #unreachableAddresses = new Set<string>();

  /** The node has opened its directory. */
  constructor(options: MembersOptions) {
    this.options = options;
    this.names = Object.keys(options.peers ?? {}).sort();
    this.#run = Math.floor(options.random.next() * 2 ** 48);
  }

  /** This node's member id. */
  get id(): NodeId {
    return this.options.meta.meta.memberId;
  }

  /** The id of this node's cluster; empty while it is in none. */
  get clusterId(): string {
    return this.options.meta.meta.clusterId;
  }

  /** Whether its cluster continues another one: it was restored from a backup, or recovered. */
  get isContinuation(): boolean {
    return (this.options.meta.meta.origin?.formerIds.length ?? 0) > 0;
  }

  /** The latest configuration in this node's log. */
  get configuration(): Configuration {
    return this.view.configuration;
  }

  /** The same, or before the node takes part what its directory says: flags are outdated once the others have moved. */
  get #known(): Configuration {
    return this.configuration.voters.length > 0 ? this.configuration : this.options.stored;
  }

  /** Returns this node's hello. */
  hello(role: ConnectionRole, targetNodeId: NodeId): Hello {
    const { meta: { meta: { memberId: nodeId, clusterName, clusterId } }, version } = this.options;
    const address = this.options.address();
    return { ...anonymousHello, version, role, nodeId, targetNodeId, clusterName, clusterId, run: this.#run, address };
  }

  /**
   * Connects to the node at an address, for requests. Returns why, if that fails. `patience`: how many times as long as usual the
   * node may take.
   */
  async dial(address: string, patience = 1): ReturnType<typeof NodeClient.dial> {
    const { network, clock, askTimeoutMs } = this.options;
    const timeoutMs = patience * askTimeoutMs;
    return await NodeClient.dial(address, { network, clock, timeoutMs, hello: this.hello("member", "") });
  }

  /**
   * Whether an address at which this node has found another is that of a member, by the log or by this node's `--peers`. Before a
   * learner has a log, it knows no member but those whom it finds.
   */
  isMembersAddress(address: string): boolean {
    const { addresses, voters } = this.#known;
    if (voters.length === 0) return true;
    const names = [...addresses.keys()].map(nameOf).filter((name) => name !== nameOf(this.id));
    return [...addresses.values(), ...names.map((name) => this.options.peers?.[name])].includes(address);
  }

  /** Ends all connections to and from other members, for good. */
  fallSilent(): void {
    void this.transport?.[Symbol.asyncDispose]();
  }

  /** Notes the addresses of members that a contact has reported. */
  reported(addresses: Iterable<readonly [NodeId, string]>): void {
    for (const [id, address] of addresses) this.#reported.set(id, address);
  }

  /** Notes the address of a learner without a leader. It connects to no member, but sends requests to its contacts. */
  protected askedFrom({ nodeId, address }: Hello): void {
    const members = membersOf(this.configuration);
    if (!members.includes(nodeId)) {
      // A new directory in a member's place: that member cannot connect any more to show that it has moved.
      const isInPlace = (id: NodeId): boolean =>
        nameOf(id) === nameOf(nodeId) && this.configuration.addresses.get(id) === address;
      return members.filter(isInPlace).forEach((id) => this.checkAddress(id));
    }
    this.checkAddress(nodeId);
    if (this.#askedAt.get(nodeId) === address) return;
    this.#askedAt.set(nodeId, address);
    this.transport?.refresh(members);
  }

  /** Stops using a connected member's address in `--peers` if the member does not answer there. */
  protected checkAddress(id: NodeId): void {
    const told = this.options.peers?.[nameOf(id)] ?? "";
    const isDeaf = (this.transport?.failingForMs(id) ?? 0) >= maxDeafMs;
    if (!isDeaf || told === "" || this.#unreachableAddresses.has(told)) return;
    this.#unreachableAddresses.add(told);
    this.transport?.refresh(membersOf(this.configuration));
  }

  /**
   * Returns a member's addresses, to be dialled in turn. An address in `--peers` that was never in the configuration is for this
   * node only, such as a proxy's, and is then the only one. One that is or was in the configuration may be outdated, and so may
   * one at which a connected member does not answer.
   */
  addressesOf(id: NodeId, announced: string): readonly string[] {
    const { addresses, formerAddresses, voters } = this.configuration;
    // The address for its own name leads to this directory, not to the one that replaces it.
    const told = nameOf(id) === nameOf(this.id) ? "" : this.options.peers?.[nameOf(id)] ?? "";
    // A node without a log knows only the addresses that its contacts have reported.
    if (voters.length === 0) {
      return [...new Set([told, this.#reported.get(id) ?? "", announced])].filter((address) => address !== "");
    }
    const outdated = [...addresses.values(), ...formerAddresses, ...this.#unreachableAddresses];
    if (told !== "" && !outdated.includes(told)) return [told];
    const known = [addresses.get(id) ?? "", announced, this.#askedAt.get(id) ?? "", told];
    return [...new Set(known)].filter((address) => address !== "");
  }

  /** Returns a member's address for this node and for clients; null if unknown. */
  addressOf(id: NodeId): string | null {
    if (id === this.id) return this.options.address();
    return this.transport?.reachedAt(id) ?? this.addressesOf(id, "")[0] ?? null;
  }

  /** Returns the members' addresses for clients. */
  clientAddresses(): string[] {
    return membersOf(this.configuration).flatMap((id) => this.addressOf(id) ?? []);
  }

  /** Returns the other members, for `status`. */
  peers(): { readonly id: string; readonly address: string; readonly connected: boolean }[] {
    const others = membersOf(this.configuration).filter((id) => id !== this.id);
    return others.map((id) => {
      const connected = (this.transport?.reachedAt(id) ?? null) !== null;
      return { id: nameOf(id), address: this.addressOf(id) ?? "", connected };
    });
  }

  /** Returns the addresses of nodes that may know the cluster, by name or by address: those that its operator named, and all members. */
  contacts(): Readonly<Record<string, string>> {
    const contacts: Record<string, string> = { ...this.options.contacts };
    for (const [id, stored] of this.#known.addresses) {
      const name = nameOf(id);
      if (name === nameOf(this.id)) continue;
      // The address in --peers may be wrong, and so may the stored one, if the member has moved.
      for (const address of [stored, this.transport?.reachedAt(id) ?? stored]) {
        if (Object.values(contacts).includes(address)) continue;
        contacts[contacts[name] === undefined ? name : address] = address;
      }
    }
    return contacts;
  }
}
