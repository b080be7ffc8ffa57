/**
 * Sends an operator's membership commands to a node's port, as `balsa member` does.
 *
 * @module
 */
import { type MemberChange, NodeClient } from "../../../raft/members/shared/protocol.ts";
import type { Platform } from "../../../raft/server/platform.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { anonymousHello } from "../../../raft/wire/hello.ts";
import type { SwarmCluster } from "../world/cluster.ts";

/** Connection timeout, in milliseconds. */
const askTimeoutMs = 1_000;

export class OperatorConsole {
  readonly #cluster: SwarmCluster;
  readonly #platform: Platform;

  /** Runs on a separate simulated machine. */
  constructor({ simulation, cluster }: { readonly simulation: Simulation; readonly cluster: SwarmCluster }) {
    this.#cluster = cluster;
    this.#platform = simulation.process("operator").start();
  }

  /** Requests a change from the leader. Resolves to "done", or to the reason for the failure. */
  async ask(change: MemberChange): Promise<string> {
    const leader = this.#cluster.leader();
    if (leader === undefined) return "there is no leader";
    const { network, clock } = this.#platform;
    const hello = { ...anonymousHello, role: "member" } as const;
    const address = this.#cluster.addressOf(leader);
    const node = await NodeClient.dial(address, { network, clock, hello, cluster: null, timeoutMs: askTimeoutMs });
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
