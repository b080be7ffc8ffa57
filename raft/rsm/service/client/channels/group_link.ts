/**
 * A client's link to one Raft group: the layer below sessions, which owns all connections. A `Clerk` has one link. A
 * `ShardClerk` has one for each group, which all shards of that group share.
 *
 * @module
 */
import { Channel, type ChannelGroup } from "./channel.ts";
import type { Purpose } from "./purposes.ts";
import { RelayChoice } from "./relay_choice.ts";
import type { ClientSettings } from "../contracts/options.ts";
import type { KnownMembers } from "../servers/server_choice.ts";

/** The channels to one Raft group, and what they have learned about it. */
export class GroupLink implements ChannelGroup {
  readonly members: KnownMembers;
  readonly wrap: ChannelGroup["wrap"];
  readonly channels: Map<Purpose, Channel> = new Map();
  readonly relays: RelayChoice;
  leader: string | null = null;
  readonly #settings: ClientSettings;

  constructor(members: KnownMembers, settings: ClientSettings, wrap: ChannelGroup["wrap"] = (request) => request) {
    this.members = members;
    this.wrap = wrap;
    this.relays = new RelayChoice(members, settings.clock);
    this.#settings = settings;
  }

  /** Returns the channel for a purpose. It connects on first use. */
  channel(purpose: Purpose): Channel {
    const channel = this.channels.get(purpose) ?? new Channel(this, purpose, this.#settings);
    this.channels.set(purpose, channel);
    return channel;
  }

  /** Closes all connections. */
  async close(): Promise<void> {
    await Promise.all([...this.channels.values()].map((channel) => channel.close()));
  }
}
