/**
 * A sharded store of real processes, which is controlled through the public `balsa shards` commands.
 *
 * @module
 */
import { ShardClerk, type ShardConfiguration } from "../../kv/mod.ts";
import { nodeCommandLine } from "../../shell/process/node_settings.ts";
import { type CommandOutcome, Machines } from "./machines.ts";
import { until } from "./until.ts";

/** Options of {@link ShardedProcesses.start}. */
export interface ShardedProcessesOptions {
  /** The size at which the groups' servers compact their logs. */
  readonly maxRaftState?: number;
  /** The controller's address; a free one by default. */
  readonly controller?: string;
}

/** The names of each group's servers, by group number. */
type Layout = Readonly<Record<number, readonly string[]>>;

/** The controller `c` and the groups, with one machine per server. Disposal kills them and deletes their files. */
export class ShardedProcesses implements AsyncDisposable {
  readonly machines: Machines;
  readonly #layout: Layout;

  private constructor(layout: Layout, { controller }: ShardedProcessesOptions) {
    this.machines = new Machines("c", ...Object.values(layout).flat());
    if (controller !== undefined) this.machines.peers.c = controller;
    this.#layout = layout;
  }

  /** Starts all nodes, without waiting for them to listen. No group has joined yet. */
  static start(layout: Layout, options: ShardedProcessesOptions = {}): ShardedProcesses {
    const store = new ShardedProcesses(layout, options);
    store.startController();
    for (const [group, names] of Object.entries(layout)) {
      for (const name of names) {
        if (options.maxRaftState === undefined) store.startServer(Number(group), name, store.machines.peersFlag(names));
        else store.#startCompacting(Number(group), name, options.maxRaftState);
      }
    }
    return store;
  }

  get controllers(): string[] {
    return this.#addressesOf(["c"]);
  }

  /** Returns the addresses of these groups, in the form that `ShardController.join` takes. */
  of(...groups: readonly number[]): Record<number, readonly string[]> {
    return Object.fromEntries(groups.map((group) => [group, this.serversOf(group)]));
  }

  /** Returns the addresses of the servers with which a group was started. */
  serversOf(group: number): string[] {
    return this.#addressesOf(this.#layout[group] ?? []);
  }

  startController(): void {
    const flags = [...this.machines.peersFlag(["c"]), "--cluster", "shard-controller"];
    this.machines.start("c", { flags });
  }

  /** Starts a server of a group. `flags` has its `--peers` or `--join`. */
  startServer(group: number, name: string, flags: readonly string[]): void {
    const command = ["shards", "node", "--group", String(group), "--controllers", this.controllers.join()];
    this.machines.start(name, { command, flags });
  }

  /** Waits until these nodes accept connections, or all nodes if none is given. */
  async untilListening(...names: readonly string[]): Promise<void> {
    for (const name of names.length === 0 ? this.machines.ids : names) {
      const address = this.machines.peers[name] ?? "";
      await until(`${name} to listen`, () => accepts(address), { details: () => this.machines.log(name) });
    }
  }

  /** Runs `balsa shards …`. */
  run(...words: readonly string[]): Promise<CommandOutcome> {
    return this.machines.balsa("shards", ...words, ...this.machines.serversFlag("c"));
  }

  /** Like {@link run}, but asserts that the command succeeds. */
  runOk(...words: readonly string[]): Promise<string> {
    return this.machines.balsaOk("shards", ...words, ...this.machines.serversFlag("c"));
  }

  async join(group: number, ...names: readonly string[]): Promise<void> {
    await this.runOk("join", String(group), this.#addressesOf(names).join());
  }

  async configuration(): Promise<ShardConfiguration> {
    return JSON.parse((await this.run("status", "--json")).out).configuration;
  }

  clerk(): ShardClerk {
    return new ShardClerk(this.controllers, { timeoutMs: 30_000 });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.machines[Symbol.asyncDispose]();
  }

  /** `balsa shards node` has no flag for `maxRaftState`, so this starts the server as `balsa start` does. */
  #startCompacting(group: number, name: string, maxRaftState: number): void {
    const names = this.#layout[group] ?? [];
    const peers = Object.fromEntries(Object.entries(this.machines.peers).filter(([id]) => names.includes(id)));
    const shards = { group, controllers: this.controllers };
    const settings = { ...this.machines.settings(name), peers, clusterName: "shard-controller", maxRaftState, shards };
    this.machines.spawn(name, { args: nodeCommandLine(settings) });
  }

  #addressesOf(names: readonly string[]): string[] {
    return names.map((name) => this.machines.peers[name] ?? "");
  }
}

async function accepts(address: string): Promise<boolean> {
  const port = Number(address.split(":")[1]);
  using connection = await Deno.connect({ hostname: "127.0.0.1", port }).catch(() => null);
  return connection !== null;
}
