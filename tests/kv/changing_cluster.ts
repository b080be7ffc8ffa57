/**
 * Simulated servers, each of which can be replaced by another one at another address.
 *
 * @module
 */
import { MembersClient, type NodeOptions } from "../../raft/mod.ts";
import { Simulation } from "../../raft/testing/mod.ts";

/** A server of any kind. */
interface Server {
  status(): { readonly role: string };
}

/** The first servers are n1, n2 and n3. */
export class ChangingCluster {
  readonly simulation = new Simulation({ seed: 1 });
  /** Addresses of the members, by name. */
  readonly members = new Map<string, string>();
  readonly #startServer: (options: NodeOptions) => Promise<Server>;
  readonly #servers = new Map<string, Server>();
  readonly #operator = this.simulation.process("operator").start();
  #started = 0;

  /** Starts no server. */
  constructor(startServer: (options: NodeOptions) => Promise<Server>) {
    this.#startServer = startServer;
  }

  /** Starts the first servers, and returns their addresses. */
  async start(): Promise<string[]> {
    const peers = Object.fromEntries([1, 2, 3].map((number) => [`n${number}`, `127.0.0.1:${7000 + number}`]));
    await Promise.all(Object.keys(peers).map((id) => this.#start(id, { peers })));
    return Object.values(peers);
  }

  /** Replaces a member by a new server at another address. Stops the old one unless it `staysUp`. */
  async replace(id: string, staysUp = false): Promise<void> {
    const operator = new MembersClient([...this.members.values()], this.#operator);
    const next = `n${this.#started + 1}`;
    await this.#start(next, { join: [...this.members.values()] });
    await operator.add(next, this.members.get(next) ?? "");
    await operator.remove(id);
    if (staysUp) this.members.delete(id);
    else this.kill(id, "power");
  }

  /** Kills a server for good. */
  kill(id: string, kind: "process" | "power"): void {
    this.simulation.process(id).kill({ kind });
    this.members.delete(id);
    this.#servers.delete(id);
  }

  /** The name of the leader; empty if there is none. */
  get leader(): string {
    return [...this.#servers].find(([, server]) => server.status().role === "leader")?.[0] ?? "";
  }

  async #start(id: string, how: Pick<NodeOptions, "peers" | "join">): Promise<void> {
    const listen = `127.0.0.1:${7000 + ++this.#started}`;
    const platform = this.simulation.process(id).start();
    this.#servers.set(id, await this.#startServer({ id, listen, ...how, dataDir: "/data", platform }));
    this.members.set(id, listen);
  }
}
