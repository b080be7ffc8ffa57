/**
 * A simulated key/value cluster with non-voters.
 *
 * @module
 */
import type { KvServerOptions } from "../../kv/mod.ts";
import { MembersClient } from "../../raft/members/client.ts";
import { dataDir, KvCluster, type StartOptions } from "./simulated_cluster.ts";

/** The voters are n1, n2 and so on. */
export class NonVoterWorld extends KvCluster {
  /** Returns an operator's client. */
  members(timeoutMs = 20_000, addresses = this.addresses): MembersClient {
    const { network, clock } = this.platform("operator");
    return new MembersClient(addresses, { network, clock, timeoutMs });
  }

  /** Starts a node with `--join`. */
  async join(machine: string, options: StartOptions<KvServerOptions> = {}): Promise<void> {
    await this.start(machine, { join: this.addresses, ...options });
  }

  /** Starts nodes, and adds them as non-voters. */
  async addNonVoters(...names: string[]): Promise<void> {
    for (const name of names) {
      await this.join(name);
      await this.members().add(name, this.address(name), { voter: false });
    }
  }

  /** Kills a node, and empties its disk. */
  loseDisk(machine: string): void {
    this.kill(machine);
    this.simulation.process(machine).disk.restore(dataDir, new Map(), true);
  }

  /** Waits until a node is ready. */
  untilReady(machine: string): Promise<void> {
    return this.until(`${machine} to be ready`, () => this.server(machine).status().notReady === "");
  }

  /** Returns the members' names as the leader lists them, with "?" after a learner and "!" after a non-voter. */
  async roles(): Promise<string> {
    const { members } = await this.members().list();
    const marked = members.map(({ name, role, isNonVoter }) => name + (role === "voter" ? "" : isNonVoter ? "!" : "?"));
    return marked.sort().join(" ");
  }

  /** Like {@link roles}, after the time in which a learner would be promoted. */
  async lastingRoles(): Promise<string> {
    await this.simulation.sleep(3_000);
    return await this.roles();
  }
}
