/**
 * The commands with which an operator changes the members of a cluster, as `balsa member` gives them: to a node's port.
 *
 * @module
 */
import { type MemberChange, NodeClient } from "../../raft/members/protocol.ts";
import type { Platform } from "../../raft/embed/platform.ts";
import type { Simulation } from "../../raft/testing/mod.ts";
import { anonymousHello } from "../../raft/wire/hello.ts";
import type { SimulatedCluster } from "./cluster.ts";

/** How long a node may take to be reached, in milliseconds. */
const askTimeoutMs = 1_000;

export class OperatorsConsole {
  readonly #cluster: SimulatedCluster;
  readonly #platform: Platform;

  /** On a machine of its own. */
  constructor({ simulation, cluster }: { readonly simulation: Simulation; readonly cluster: SimulatedCluster }) {
    this.#cluster = cluster;
    this.#platform = simulation.process("operator").start();
  }

  /** Asks the leader for a change; resolves to what it has answered: "done", or why not. */
  async ask(change: MemberChange): Promise<string> {
    const leader = this.#cluster.leader();
    if (leader === undefined) return "there is no leader";
    const { network, clock } = this.#platform;
    const hello = { ...anonymousHello, role: "member" } as const;
    const address = this.#cluster.addressOf(leader);
    const node = await NodeClient.dial(address, { network, clock, hello, timeoutMs: askTimeoutMs });
    if (!(node instanceof NodeClient)) return `${leader} does not answer: ${node.reason}`;
    using _node = node;
    try {
      const answer = await node.request({ kind: "change", change });
      return answer.kind === "refused" ? answer.reason : answer.kind;
    } catch (error) {
      return error instanceof Error ? error.message : String(error);
    }
  }
}
