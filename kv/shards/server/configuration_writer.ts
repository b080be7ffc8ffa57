/**
 * The client with which a group's server polls the controller, answers its question and changes configurations.
 *
 * @module
 */
import { Clerk } from "../../client/clerk.ts";
import type { CallOptions, ClerkOptions, GetOptions, InternalClerkOptions } from "../../client/options.ts";
import { answerOf, type GroupAnswer, latestKey, questionKey, writeOf } from "../controller/configurations.ts";
import { ConfigurationReader, controllerClerkOptions } from "../controller/configuration_reader.ts";
import { controllerClusterName, type GroupId, type ShardChange, type ShardConfiguration } from "../config.ts";
import type { Clock } from "../../../raft/common/ports/clock.ts";
import type { Network } from "../../../raft/common/ports/network.ts";
import type { Connect } from "../../../raft/rsm/service/client/contracts/options.ts";
import { RpcClient } from "../../../raft/wire/rpc_client.ts";

/** Settings of a {@link ConfigurationWriter}. */
interface WriterOptions extends ClerkOptions {
  readonly network: Network;
  readonly clock: Clock;
  /** The member id of the node. */
  readonly nodeId: string;
}

/** The controller state that groups poll. */
export interface ControllerPoll {
  /** The number of the newest configuration; null if there is none. */
  readonly newest: number | null;
  /** The value of {@link questionKey}; empty if there is none. */
  readonly question: string;
  /**
   * Number of connections to the controller opened so far. A new connection may reach a different controller that
   * happens to have the same `newest` and `question`. So whenever this count changes, the group compares its
   * configuration with the controller's again.
   */
  readonly connects: number;
}

/**
 * The client that a group's server uses to talk to the controller. It answers the controller's question, and is allowed
 * to change configurations because it authenticates as a node.
 */
export class ConfigurationWriter extends ConfigurationReader {
  /** Writes need a session, which is opened on the first write. */
  readonly #writer: Clerk;
  readonly #connects: { count: number };

  /** `servers` are the controller's addresses, `HOST:PORT`. */
  constructor(servers: readonly string[], { nodeId, ...options }: WriterOptions) {
    const { network, clock } = options;
    const common = { clock, clusterName: controllerClusterName, nodeId };
    const connects = { count: 0 };
    const connect: Connect = async (address, connecting) => {
      const client = await RpcClient.connect(network, address, { ...common, ...connecting });
      connects.count++;
      return client;
    };
    super(servers, { ...options, connect });
    this.#connects = connects;
    const settings: InternalClerkOptions = { ...options, ...controllerClerkOptions, connect };
    this.#writer = new Clerk(servers, settings);
  }

  /** Returns the number of the newest configuration, and the controller's question. */
  async poll(options: GetOptions = {}): Promise<ControllerPoll> {
    const [newest, question] = await Promise.all([
      this.clerk.get(latestKey, options),
      this.clerk.get(questionKey, options),
    ]);
    return { newest: newest === "" ? null : Number(newest), question, connects: this.#connects.count };
  }

  /** Writes a group's answer to the controller's question. */
  async answer(group: GroupId, answer: GroupAnswer, options: CallOptions = {}): Promise<void> {
    const { key, value } = answerOf(group, answer);
    await this.#writer.put(key, value, options);
  }

  /** Changes the configuration. Recomputes the change if a concurrent change is written first. */
  async change(
    change: (configuration: ShardConfiguration) => ShardChange,
    options: CallOptions = {},
  ): Promise<ShardChange> {
    for (;;) {
      const found = await this.latest(options);
      const outcome: ShardChange = found === null ? { kind: "noGroups" } : change(found);
      if (outcome.kind !== "changed" || await this.#writer.transaction(writeOf(outcome.configuration), options)) {
        return outcome;
      }
    }
  }

  /** Cancels all calls. */
  override async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([super[Symbol.asyncDispose](), this.#writer.close()]);
  }
}
