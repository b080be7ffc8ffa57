/**
 * The harness's handles to servers in separate processes. Each handle keeps a copy of the state that its process
 * reports, so the copy lags slightly behind the server.
 *
 * @module
 */
import type { SubmitOutcome } from "../../../raft/node/pending/errors.ts";
import type { CounterCommand, CounterInstance, CounterServerOptions } from "./counter_server.ts";
import type { KvInstance, KvInstanceOptions } from "./kv_server.ts";
import type { LabServerOptions, RaftInstance, Started } from "./raft_server.ts";
import { ServerProcess } from "./server_process.ts";
import type { ServerEvent } from "./server_protocol.ts";
import type { ServerHost } from "./world.ts";

const noSettings = { maxRaftState: -1, takesSnapshots: false };

/** A {@link RaftInstance} in its own process. */
export class RaftProcess extends ServerProcess implements RaftInstance {
  /** See {@link RaftInstance.commands}. */
  readonly commands: string[] = [];
  readonly #options: LabServerOptions;

  private constructor(options: LabServerOptions) {
    super(options.world, { kind: "raft", name: options.name, ...noSettings, takesSnapshots: options.takesSnapshots });
    this.#options = options;
  }

  /** Starts the process, and waits until the server is running. */
  static async boot(options: LabServerOptions): Promise<RaftProcess> {
    const process = new RaftProcess(options);
    await process.ready;
    return process;
  }

  /** See {@link RaftInstance.start}. */
  async start(command: string): Promise<Started | null> {
    return await this.request<Started>({ kind: "start", command });
  }

  /** See {@link ServerProcess.onEvent}. */
  protected override onEvent(event: ServerEvent): void {
    const { agreed, name } = this.#options;
    if (event.kind === "applied") {
      agreed.apply(name, event, event.value);
      if (event.value !== null) this.commands.push(event.value);
    } else if (event.kind === "restored") {
      agreed.restore(name, event, event.commands);
      this.commands.splice(0, Infinity, ...event.commands);
    }
  }
}

/** A {@link CounterInstance} in its own process. */
export class CounterProcess extends ServerProcess implements CounterInstance {
  #total = 0;

  private constructor(world: ServerHost, name: string, maxRaftState: number) {
    super(world, { kind: "counter", name, ...noSettings, maxRaftState });
  }

  /** Starts the process, and waits until the server is running. */
  static async boot({ world, name, maxRaftState }: CounterServerOptions): Promise<CounterProcess> {
    const process = new CounterProcess(world, name, maxRaftState);
    await process.ready;
    return process;
  }

  /** See {@link CounterInstance.total}. */
  get total(): number {
    return this.#total;
  }

  /** See {@link CounterInstance.isLeader}. */
  get isLeader(): boolean {
    return this.state().isLeader;
  }

  /** See {@link CounterInstance.snapshotIndex}. */
  get snapshotIndex(): number {
    return this.metrics.snapshotIndex;
  }

  /** See {@link CounterInstance.submit}. */
  async submit(command: CounterCommand): Promise<SubmitOutcome<number>> {
    const outcome = await this.request<SubmitOutcome<number>>({ kind: "submit", command });
    return outcome ?? { kind: "unknown", reason: "stopped" };
  }

  /** See {@link CounterInstance.shutDown}. */
  async shutDown(): Promise<void> {
    await this.request({ kind: "shutDown" });
    await this.crash();
  }

  /** See {@link ServerProcess.onEvent}. */
  protected override onEvent(event: ServerEvent): void {
    if (event.kind === "total") this.#total = event.total;
  }
}

/** A {@link KvInstance} in its own process. */
export class KvProcess extends ServerProcess implements KvInstance {
  private constructor(world: ServerHost, name: string, maxRaftState: number) {
    super(world, { kind: "kv", name, ...noSettings, maxRaftState });
  }

  /** Starts the process, and waits until the server is running. */
  static async boot({ world, name, maxRaftState }: KvInstanceOptions): Promise<KvProcess> {
    const process = new KvProcess(world, name, maxRaftState);
    await process.ready;
    return process;
  }

  /** See {@link KvInstance.snapshotBytes}. */
  get snapshotBytes(): number {
    return this.metrics.snapshotBytes;
  }

  /** See {@link ServerProcess.onEvent}. */
  protected override onEvent(_event: ServerEvent): void {}
}
