/**
 * The base class of the clusters in the lab tests of MIT 6.5840 ("the course"). The servers can be disconnected,
 * crashed and restarted. They are numbered from 0, as in the course.
 *
 * @module
 */
import { LabFailure, type LabWorld, type WorldProfile } from "./world.ts";

/** The course's RaftElectionTimeout: a generous upper bound on the duration of an election. */
export const electionTimeoutMs = 1_000;

/** One instance of a server, from its start until it crashes. */
export interface ServerInstance {
  /** Whether the instance is still running. */
  readonly isAlive: boolean;
  /** The size of the Raft state on disk in bytes, excluding the snapshot. */
  readonly raftStateBytes: number;
  /**
   * Returns currentTerm (0 until the server has joined its cluster), and whether the server believes it is the leader.
   */
  state(): { readonly term: number; readonly isLeader: boolean };
  /** Fetches the current metrics if the server runs in another process. */
  refresh(): Promise<void>;
  /** Kills the instance without warning. */
  crash(): Promise<void>;
}

export abstract class LabCluster<Instance extends ServerInstance> {
  /** Number of servers. */
  readonly size: number;
  readonly world: LabWorld;
  readonly #names: readonly string[];
  /** The latest instance of each server. */
  readonly #instances: (Instance | undefined)[] = [];
  readonly #isConnected: boolean[];

  /**
   * Names the servers, but does not start them (see {@link bootAll}). If several clusters share one `world`, call
   * `world.init` with all their servers first, and pass the names of this cluster's servers as `names`.
   */
  constructor(world: LabWorld, size: number, profile: WorldProfile = {}, names?: readonly string[]) {
    this.world = world;
    this.size = size;
    this.#names = names ?? Array.from({ length: size }, (_, at) => `n${at + 1}`);
    this.#isConnected = this.#names.map(() => true);
    if (names === undefined) world.init(this.#names, profile);
    world.atEnd(async () => {
      await Promise.all(this.instances.map((instance) => instance.isAlive ? instance.crash() : null));
    });
  }

  /** Starts an instance of a server. */
  protected abstract startInstance(name: string): Promise<Instance>;

  /** All servers. */
  get everyone(): number[] {
    return this.#names.map((_, at) => at);
  }

  /** The servers that are up and connected. */
  get reachable(): number[] {
    return this.everyone.filter((server) => this.isConnected(server) && this.isUp(server));
  }

  /** The latest instance of each server that was ever started. */
  get instances(): readonly Instance[] {
    return this.#instances.flatMap((instance) => instance ?? []);
  }

  /** The latest instance of a server. */
  instance(server: number): Instance {
    const instance = this.#instances[server];
    if (instance === undefined) throw new LabFailure(`server ${server} was never started`);
    return instance;
  }

  /** Updates the metrics of all servers. */
  async refresh(): Promise<void> {
    await Promise.all(this.instances.map((instance) => instance.isAlive ? instance.refresh() : null));
  }

  /** The largest Raft state of any server, in bytes. Call {@link refresh} first to get a current value. */
  get raftStateBytes(): number {
    return Math.max(...this.instances.map((instance) => instance.raftStateBytes));
  }

  /** Names of all servers. */
  get names(): readonly string[] {
    return this.#names;
  }

  /** The server's name. */
  name(server: number): string {
    return this.#names[server] ?? "";
  }

  /** Starts a server that is down. Does not connect it. */
  async boot(server: number): Promise<void> {
    this.#instances[server] = await this.startInstance(this.name(server));
  }

  /**
   * Starts all servers for the first time, and waits until they have formed a cluster. A test may inject faults only
   * after this bootstrap, because the course's tests assume that the servers know each other from the start.
   */
  async bootstrap(): Promise<void> {
    await this.bootAll();
    await this.until(
      "all servers to join the cluster",
      () => this.instances.every((instance) => instance.state().term > 0),
    );
  }

  /** Starts all servers. */
  async bootAll(): Promise<void> {
    await Promise.all(this.everyone.map((server) => this.boot(server)));
  }

  /** Disconnects and crashes a server. Safe to call if the server is already down. */
  async crash(server: number): Promise<void> {
    this.disconnect(server);
    if (this.isUp(server)) await this.#instances[server]?.crash();
  }

  /** Crashes all servers. */
  async crashAll(): Promise<void> {
    for (const server of this.everyone) await this.crash(server);
  }

  /**
   * Crashes a server if it is up, connects it, and starts it again. The server is connected first because the crash may
   * have torn its last log write. To start, it must then ask its peers whether it had acknowledged that write.
   */
  async restart(server: number): Promise<void> {
    await this.crash(server);
    this.connect(server);
    await this.boot(server);
  }

  /** Crashes the servers that are up, then connects and starts all of them. */
  async restartAll(): Promise<void> {
    await this.crashAll();
    for (const server of this.everyone) this.connect(server);
    await this.bootAll();
  }

  /** Whether the server has not crashed. */
  isUp(server: number): boolean {
    return this.#instances[server]?.isAlive === true;
  }

  /** Whether the server is connected to the network. */
  isConnected(server: number): boolean {
    return this.#isConnected[server] === true;
  }

  /** Disconnects a server from the network. */
  disconnect(server: number): void {
    this.#isConnected[server] = false;
    this.world.disconnect(this.name(server));
  }

  /** Reverts {@link disconnect}. */
  connect(server: number): void {
    this.#isConnected[server] = true;
    this.world.connect(this.name(server));
  }

  /** Partitions the servers into groups. Without arguments, heals the partition. */
  partition(...groups: readonly (readonly number[])[]): void {
    this.world.partition(groups.map((group) => group.map((server) => this.name(server))));
  }

  /** Waits until the condition holds; fails after `timeoutMs`. */
  async until(what: string, condition: () => boolean, timeoutMs = 10_000): Promise<void> {
    const { clock } = this.world;
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    while (!condition()) {
      if (clock.monotonicMs() >= deadlineMs) {
        throw new LabFailure(`timed out after ${timeoutMs} ms waiting for ${what}`);
      }
      await this.world.sleep(20);
    }
  }
}
