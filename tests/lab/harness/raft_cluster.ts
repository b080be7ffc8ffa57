/**
 * The Raft test harness of MIT 6.5840 ("the course"): it proposes commands, disconnects, crashes and restarts servers,
 * and checks invariants. As in the course, an index here counts only commands, starting at 1. It skips the log's no-op
 * and configuration entries.
 *
 * @module
 */
import { AgreedLog } from "./agreed_log.ts";
import { LabCluster } from "./lab_cluster.ts";
import { LabServer, type LabState, type RaftInstance, type Started } from "./raft_server.ts";
import { RaftProcess } from "./server_processes.ts";
import { demand, LabFailure, type LabWorld, type WorldProfile } from "./world.ts";

/** The command at an index, and how many servers have applied it. */
export interface Committed {
  readonly count: number;
  /** The command, or null if no server has applied this index. */
  readonly command: string | null;
}

/** Options of a {@link RaftCluster}. */
export interface RaftClusterOptions extends WorldProfile {
  /** Whether the servers take snapshots. */
  readonly takesSnapshots?: boolean;
  /** False for the course's unreliable network. */
  readonly isReliable?: boolean;
}

export class RaftCluster extends LabCluster<RaftInstance> {
  readonly #agreed = new AgreedLog();
  readonly #takesSnapshots: boolean;
  #proposals = 0;
  #commandsMade = 0;

  private constructor(world: LabWorld, size: number, options: RaftClusterOptions) {
    super(world, size, options);
    this.#takesSnapshots = options.takesSnapshots ?? false;
  }

  /** Starts all servers, connected. */
  static async make(
    world: LabWorld,
    size: number,
    options: RaftClusterOptions = {},
  ): Promise<RaftCluster> {
    const cluster = new RaftCluster(world, size, options);
    await cluster.bootstrap();
    world.setReliable(options.isReliable ?? true);
    return cluster;
  }

  /** The highest command index that any server has applied. */
  get agreements(): number {
    return Math.max(...this.instances.map((instance) => instance.commands.length));
  }

  /** Returns a new, unique command. */
  command(): string {
    return String(1_000_000 * ++this.#commandsMade + this.world.random.integer(1_000_000));
  }

  /** Returns the server's term and whether it believes it is the leader, like the course's `GetState`. */
  state(server: number): LabState {
    return this.instance(server).state();
  }

  /**
   * Proposes a command to one server, like the course's `Start`. Returns null unless the server believes it is the
   * leader.
   */
  async start(server: number, command: string): Promise<Started | null> {
    return await this.instance(server).start(command);
  }

  /**
   * Waits for a leader among the connected servers, and returns it. Fails if no leader appears, or if a term has two
   * leaders.
   */
  async checkOneLeader(): Promise<number> {
    for (let round = 0; round < 10; round++) {
      await this.world.sleep(450 + this.world.random.integer(100));
      const leaders = new Map<number, number>();
      for (const server of this.reachable) {
        const { term, isLeader } = this.state(server);
        if (!isLeader) continue;
        demand(!leaders.has(term), `term ${term} has two leaders: ${leaders.get(term)} and ${server}`);
        leaders.set(term, server);
      }
      const newest = leaders.get(Math.max(...leaders.keys()));
      if (newest !== undefined) return newest;
    }
    throw new LabFailure("expected one leader, found none");
  }

  /** Returns the current term. Fails unless all connected servers agree on it. */
  checkTerms(): number {
    const terms = new Set(this.reachable.map((server) => this.state(server).term));
    demand(terms.size === 1, () => `servers disagree on the term: ${[...terms].join(", ")}`);
    return Math.max(...terms);
  }

  /** Fails if a connected server believes that it is the leader. */
  checkNoLeader(): void {
    for (const server of this.reachable) {
      demand(
        !this.state(server).isLeader,
        `expected no leader among the connected servers, but ${server} claims to be the leader`,
      );
    }
  }

  protected override startInstance(name: string): Promise<RaftInstance> {
    const { world } = this;
    const options = { world, name, agreed: this.#agreed, takesSnapshots: this.#takesSnapshots };
    return world.usesProcesses ? RaftProcess.boot(options) : LabServer.boot(options);
  }

  /** Returns the command at `index`, and the number of servers that have applied it. */
  committed(index: number): Committed {
    let count = 0;
    let command: string | null = null;
    for (const { commands } of this.instances) {
      const applied = commands[index - 1];
      if (applied === undefined) continue;
      demand(
        command === null || applied === command,
        `committed values at index ${index} do not match: ${command} and ${applied}`,
      );
      command = applied;
      count++;
    }
    return { count, command };
  }

  /**
   * Commits a command on at least `expected` servers within 10 s, and returns its index. Once a leader has accepted the
   * command, those servers have 2 s to apply it. If they do not, the test fails, unless `retries` is set. The command
   * is then proposed again, so it may be committed twice.
   */
  async one(command: string, expected: number, retries: boolean): Promise<number> {
    const deadlineMs = this.#nowMs() + 10_000;
    while (this.#nowMs() < deadlineMs) {
      const started = await this.#propose(command);
      if (started === null) {
        await this.world.sleep(50);
        continue;
      }
      const agreementMs = this.#nowMs() + 2_000;
      while (this.#nowMs() < agreementMs) {
        const { count, command: applied } = this.committed(started.index);
        if (count >= expected && applied === command) return started.index;
        await this.world.sleep(20);
      }
      demand(retries, `one(${command}) failed to reach agreement at index ${started.index}`);
    }
    throw new LabFailure(`one(${command}) failed to reach agreement of ${expected} servers within 10 s`);
  }

  /**
   * Waits until at least `expected` servers have applied the command at `index`, and returns the command. Returns null
   * if any server's term has advanced past `startTerm`.
   */
  async wait(index: number, expected: number, startTerm: number | null): Promise<string | null> {
    let pauseMs = 10;
    for (let round = 0; round < 30; round++) {
      if (this.committed(index).count >= expected) break;
      await this.world.sleep(pauseMs);
      pauseMs = Math.min(2 * pauseMs, 1_000);
      if (startTerm !== null && this.everyone.some((server) => this.state(server).term > startTerm)) return null;
    }
    const { count, command } = this.committed(index);
    demand(count >= expected, `only ${count} servers have applied index ${index}, expected ${expected}`);
    return command;
  }

  /** Proposes a command to the connected servers in turn, until one accepts it. Returns null if none does. */
  async #propose(command: string): Promise<Started | null> {
    for (let tries = 0; tries < this.size; tries++) {
      const server = ++this.#proposals % this.size;
      if (!this.isConnected(server) || !this.isUp(server)) continue;
      const started = await this.start(server, command);
      if (started !== null) return started;
    }
    return null;
  }

  #nowMs(): number {
    return this.world.clock.monotonicMs();
  }
}
