/**
 * Runs a server in a separate process, sends it requests, and kills it with SIGKILL.
 *
 * @module
 */
import type { ServerInstance } from "./lab_cluster.ts";
import {
  linesOf,
  type ServerEvent,
  type ServerMetrics,
  type ServerRequest,
  type ServerSettings,
} from "./server_protocol.ts";
import { LabFailure, type ServerHost } from "./world.ts";

/** A request without its call id. */
type RequestBody = ServerRequest extends infer Request ? Request extends ServerRequest ? Omit<Request, "call"> : never
  : never;

const program = new URL("./server_process_main.ts", import.meta.url).href;

export abstract class ServerProcess implements ServerInstance {
  /** Resolves when the server is running, or when its process exits. */
  readonly ready: Promise<void>;
  /** The metrics as of the last {@link refresh}. */
  protected metrics: ServerMetrics = { raftStateBytes: 0, snapshotBytes: 0, snapshotIndex: 0 };
  readonly #world: ServerHost;
  readonly #name: string;
  readonly #child: Deno.ChildProcess;
  readonly #input: WritableStreamDefaultWriter<Uint8Array>;
  readonly #onReady: () => void;
  /** The pending calls. They are resolved with null if the process exits. */
  readonly #calls = new Map<number, (value: unknown) => void>();
  #nextCall = 1;
  #state = { term: 0, isLeader: false };
  #isAlive = true;
  /** Resolves when the process has exited and all its output has been handled. */
  readonly #exited: Promise<void>;

  /** Starts the process. */
  constructor(world: ServerHost, settings: Pick<ServerSettings, "kind" | "name" | "maxRaftState" | "takesSnapshots">) {
    const { name } = settings;
    this.#world = world;
    this.#name = name;
    world.boot(name);
    const allSettings: ServerSettings = {
      ...settings,
      listen: world.listenAddress(name),
      addresses: world.addressesFor(name),
      dataDir: world.dataDir(name),
    };
    this.#child = new Deno.Command(Deno.execPath(), {
      args: ["run", "--no-check", "--no-lock", "-A", program, JSON.stringify(allSettings)],
      stdin: "piped",
      stdout: "piped",
      stderr: "piped",
    }).spawn();
    this.#input = this.#child.stdin.getWriter();
    const { promise, resolve } = Promise.withResolvers<void>();
    this.ready = promise;
    this.#onReady = resolve;
    this.#exited = this.#run();
  }

  /** Handles the events that are specific to one kind of server. */
  protected abstract onEvent(event: ServerEvent): void;

  /** See {@link ServerInstance.isAlive}. */
  get isAlive(): boolean {
    return this.#isAlive;
  }

  /** See {@link ServerInstance.raftStateBytes}. */
  get raftStateBytes(): number {
    return this.metrics.raftStateBytes;
  }

  /** The last state that the process reported. */
  state(): { readonly term: number; readonly isLeader: boolean } {
    return this.#state;
  }

  /** See {@link ServerInstance.refresh}. */
  async refresh(): Promise<void> {
    this.metrics = await this.request<ServerMetrics>({ kind: "refresh" }) ?? this.metrics;
  }

  /** Kills the process, as `kill -9` does. */
  async crash(): Promise<void> {
    if (this.#isAlive) {
      this.#isAlive = false;
      this.#child.kill("SIGKILL");
    }
    await this.#exited;
  }

  /** Sends a request, and casts the reply to `Value`. Resolves to null if the process exits before it replies. */
  protected request<Value>(request: RequestBody): Promise<Value | null> {
    return new Promise((resolve) => {
      if (!this.#isAlive) return resolve(null);
      const call = this.#nextCall++;
      this.#calls.set(call, (value) => resolve(value as Value | null));
      // The write fails if the process has just died. The call is then resolved when the exit is handled.
      this.#input.write(new TextEncoder().encode(`${JSON.stringify({ ...request, call })}\n`)).catch(() => {});
    });
  }

  async #run(): Promise<void> {
    const errors = new Response(this.#child.stderr).text();
    try {
      for await (const line of linesOf(this.#child.stdout)) this.#handle(JSON.parse(line));
    } catch (error) {
      this.#world.fail(error);
    }
    const { code, signal } = await this.#child.status;
    await this.#input.close().catch(() => {});
    const text = await errors;
    if (this.#isAlive) {
      this.#isAlive = false;
      this.#world.fail(new LabFailure(`the process of ${this.#name} exited with ${signal ?? code}: ${text}`));
    }
    for (const settle of this.#calls.values()) settle(null);
    this.#calls.clear();
    this.#onReady();
  }

  #handle(event: ServerEvent): void {
    switch (event.kind) {
      case "ready":
        return this.#onReady();
      case "reply": {
        const settle = this.#calls.get(event.call);
        this.#calls.delete(event.call);
        return settle?.(event.value);
      }
      case "state":
        this.#state = { term: event.term, isLeader: event.isLeader };
        return;
      case "failed":
        return this.#world.fail(new LabFailure(`${this.#name} failed: ${event.message}`));
      default:
        return this.onEvent(event);
    }
  }
}
