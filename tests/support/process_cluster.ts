/**
 * A cluster of real processes, with real sockets, files and signals.
 *
 * @module
 */
import { Clerk, type KvStatus, type Member, MembersClient, realPlatform, type TlsOptions } from "../../mod.ts";
import {
  defaultClusterName,
  nodeCommandLine,
  nodeEnvironment,
  type NodeSettings,
} from "../../shell/process/node_settings.ts";
import { bundled } from "./bundles.ts";
import { freePorts } from "./free_ports.ts";
import { until } from "./until.ts";

interface RunningNode {
  readonly process: Deno.ChildProcess;
  /** The output so far. */
  readonly log: { text: string };
  /** Resolves to the exit code once the process has exited and all of its output has been read. */
  readonly exited: Promise<number>;
}

/** Options of a {@link ProcessCluster}. */
export interface ProcessClusterOptions {
  /** The number of nodes, which are named n1, n2 and so on; 3 by default. */
  readonly count?: number;
  /** The names of the nodes. Takes precedence over `count`. */
  readonly ids?: readonly string[];
  /** The certificate files for nodes and clients. Without them, connections are unencrypted. */
  readonly tls?: TlsOptions | undefined;
  /** Returns the arguments of a node's process. The default is the arguments that `balsa start` uses. */
  readonly commandLine?: (settings: NodeSettings) => string[];
  /** The variables to add to each node's environment. The default is those that `balsa start` adds. */
  readonly env?: Readonly<Record<string, string>>;
  /** Returns the path of the executable. It is called each time a node starts. The default is the running Deno. */
  readonly program?: () => string;
  /** The timeout of a client's calls; unlimited by default. */
  readonly clientTimeoutMs?: number;
  /** Whether nodes may exit on their own. By default, stopping a node that has already exited is an error. */
  readonly mayExit?: boolean;
}

/** One process per node. Disposing of the cluster kills the processes and deletes their files. */
export class ProcessCluster implements AsyncDisposable {
  /** A temporary directory that contains the data directories. */
  readonly directory: string;
  /** Addresses by node name. A test may change an address before it starts the node. */
  readonly peers: Record<string, string>;
  readonly #running = new Map<string, RunningNode>();
  readonly #options: ProcessClusterOptions;

  /** Picks ports and creates the directory, but starts no node. */
  constructor(options: ProcessClusterOptions = {}) {
    const { count = 3, ids = Array.from({ length: count }, (_, at) => `n${at + 1}`) } = options;
    const ports = freePorts(ids.length);
    this.peers = Object.fromEntries(ids.map((id, at) => [id, `127.0.0.1:${ports[at]}`]));
    this.directory = Deno.makeTempDirSync({ prefix: "balsa-e2e-" });
    this.#options = options;
  }

  /** Creates a cluster and starts all nodes, without waiting for them to listen. */
  static start(options: ProcessClusterOptions = {}): ProcessCluster {
    const cluster = new ProcessCluster(options);
    for (const id of cluster.ids) cluster.start(id);
    return cluster;
  }

  get ids(): string[] {
    return Object.keys(this.peers);
  }

  get addresses(): string[] {
    return Object.values(this.peers);
  }

  dataDir(id: string): string {
    return `${this.directory}/${id}`;
  }

  /** Returns the settings that {@link start} passes to `commandLine`. */
  settings(id: string): NodeSettings {
    const { tls } = this.#options;
    return {
      id,
      listen: this.peers[id] ?? "",
      peers: this.peers,
      dataDir: this.dataDir(id),
      clusterName: defaultClusterName,
      isInsecure: false,
      ...(tls === undefined ? {} : { tls }),
    };
  }

  /** Starts a node that is not running. */
  start(id: string): void {
    const { commandLine = nodeCommandLine } = this.#options;
    this.spawn(id, { args: commandLine(this.settings(id)) });
  }

  /**
   * Starts a node with a custom command. Piped output is collected for {@link log}. By default only standard error is
   * piped.
   */
  spawn(id: string, command: Deno.CommandOptions): void {
    const { program = Deno.execPath } = this.#options;
    const { stdout = "null", stderr = "piped" } = command;
    const args = bundled(command.args ?? []);
    const env = { ...this.#options.env ?? nodeEnvironment(), ...command.env };
    // The nodes of `balsa start` exit when their standard input closes, so the pipe has to stay open.
    const process = new Deno.Command(program(), { ...command, args, env, stdin: "piped", stdout, stderr }).spawn();
    const log = { text: "" };
    const collect = async (stream: ReadableStream<Uint8Array<ArrayBuffer>>): Promise<void> => {
      for await (const text of stream.pipeThrough(new TextDecoderStream())) log.text += text;
    };
    const reading = [stdout === "piped" && collect(process.stdout), stderr === "piped" && collect(process.stderr)];
    const exited = process.status.then(async ({ code }) => {
      await process.stdin.close().catch(() => {});
      await Promise.all(reading);
      return code;
    });
    this.#running.set(id, { process, log, exited });
  }

  /** Whether a node was started and the test has not stopped it since. */
  isStarted(id: string): boolean {
    return this.#running.has(id);
  }

  pid(id: string): number {
    return this.#get(id).process.pid;
  }

  /** Sends SIGKILL to nodes and waits for them to exit. */
  async kill(...ids: string[]): Promise<void> {
    await Promise.all(ids.map((id) => this.#terminate(id, "SIGKILL")));
  }

  /** Sends SIGTERM to nodes and waits for them to exit. */
  async stop(...ids: string[]): Promise<void> {
    await Promise.all(ids.map((id) => this.#terminate(id, "SIGTERM")));
  }

  /** Sends SIGSTOP to a node. */
  pause(id: string): void {
    this.#get(id).process.kill("SIGSTOP");
  }

  /** Sends SIGCONT to a node. */
  resume(id: string): void {
    this.#get(id).process.kill("SIGCONT");
  }

  /** Waits for a node to exit on its own, and returns its exit code and output. */
  async exited(id: string): Promise<{ readonly code: number; readonly log: string }> {
    const node = this.#get(id);
    const code = await node.exited;
    if (this.#running.get(id) === node) this.#running.delete(id);
    return { code, log: node.log.text };
  }

  /** Returns the output of a running node so far. */
  log(id: string): string {
    return this.#running.get(id)?.log.text ?? "";
  }

  /** Waits until the output of a node matches `pattern`. */
  untilLogged(id: string, pattern: RegExp): Promise<void> {
    const details = (): string => `its output: ${this.log(id)}`;
    return until(`${id} to log ${pattern}`, () => pattern.test(this.log(id)), { timeoutMs: 30_000, details });
  }

  /** Returns a Clerk for the given nodes, or for all nodes if none is given. */
  client(...ids: string[]): Clerk {
    const { tls, clientTimeoutMs: timeoutMs = Infinity } = this.#options;
    return new Clerk(ids.length === 0 ? this.addresses : ids.map((id) => this.peers[id] ?? ""), { tls, timeoutMs });
  }

  /** Returns the status of a node, or null if it does not respond within a second. */
  async status(id: string): Promise<KvStatus | null> {
    await using clerk = this.client(id);
    return await clerk.status(this.peers[id] ?? "", { timeoutMs: 1000 }).catch(() => null);
  }

  /** Returns the members as the leader reports them. */
  async members(): Promise<readonly Member[]> {
    return (await new MembersClient(this.addresses, { ...realPlatform, tls: this.#options.tls }).list()).members;
  }

  /** Waits for a leader and returns its name. */
  async leader(timeoutMs = 20_000): Promise<string> {
    let leader = "";
    await until("a leader", async () => {
      for (const id of this.#running.keys()) if ((await this.status(id))?.role === "leader") leader = id;
      return leader !== "";
    }, { timeoutMs });
    return leader;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // SIGKILL also terminates a paused process.
    await this.kill(...this.#running.keys());
    await Deno.remove(this.directory, { recursive: true });
  }

  async #terminate(id: string, signal: "SIGKILL" | "SIGTERM"): Promise<void> {
    const { mayExit = false } = this.#options;
    if (mayExit && !this.isStarted(id)) return;
    const { process, log, exited } = this.#get(id);
    this.#running.delete(id);
    try {
      process.kill(signal);
    } catch (error) {
      // Deno throws a TypeError if the process has already exited.
      if (!(error instanceof TypeError)) throw error;
      if (!mayExit) throw new Error(`Node ${id} exited unexpectedly with code ${await exited}: ${log.text}`);
    }
    await exited;
  }

  #get(id: string): RunningNode {
    const node = this.#running.get(id);
    if (node === undefined) throw new Error(`Node ${id} is not running`);
    return node;
  }
}
