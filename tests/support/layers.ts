/**
 * One small program on each of the two lower layers, `RaftServer` and `ReplicatedStateMachine`, so that a test runs on
 * both. The program's state is the list of its commands, which are strings.
 *
 * @module
 */
import {
  type DurableState,
  MembersClient,
  RaftServer,
  type RaftServerOptions,
  ReplicatedStateMachine,
} from "../../mod.ts";
import type { RaftNode } from "../../raft/node/node.ts";
import type { ReplicaOptions } from "../../raft/node/contracts/options.ts";
import type { NodeStatus } from "../../raft/node/contracts/status.ts";
import type { ImportOptions, NodeOptions, Platform, SnapshotSource, SubmitOptions } from "../../raft/mod.ts";
import { sourceOf } from "../../raft/rsm/machine/state_machine.ts";
import type { Simulation } from "../../raft/testing/mod.ts";
import { simulatedTests } from "./simulate.ts";
import { type ClusterOptions, type ServerKind, SimulatedCluster } from "./simulated_cluster.ts";

/** What a test may change about the program. */
export interface ProgramOptions extends ReplicaOptions {
  /** If set, the program imports its state before it starts. */
  readonly imports?: ImportOptions | undefined;
  /** Replaces the `snapshot` of a state machine. */
  readonly snapshotOf?: ((program: Program) => SnapshotSource | Promise<SnapshotSource>) | undefined;
  /** Runs in `apply`, before the line is added. If it returns a promise, so does `apply`. */
  readonly beforeApply?: ((line: string, program: Program) => void | Promise<void>) | undefined;
  /** Runs in `restore`, after each chunk. */
  readonly afterChunk?: ((program: Program) => void | Promise<void>) | undefined;
  /** Returns the state on disk. */
  readonly durableOf?: ((program: Program) => DurableState) | undefined;
}

type StartOptions = NodeOptions & ProgramOptions & { readonly platform: Platform };

/** The command at which every node takes a snapshot. */
export const snapshotLine = "snapshot";

const encode = (text: string): Uint8Array => new TextEncoder().encode(text);
const decode = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);

/** The program on one node. */
export abstract class Program implements AsyncDisposable {
  /** The state. */
  lines: string[] = [];
  /** The calls that this process has received, such as "apply a" and "restore". */
  readonly calls: string[] = [];
  readonly options: StartOptions;
  abstract readonly server: RaftServer | ReplicatedStateMachine<string, number, null, string[]>;

  constructor(options: StartOptions) {
    this.options = options;
  }

  get node(): RaftNode {
    return this.server.node;
  }

  /** Proposes or submits a line, and resolves with its log index. */
  abstract add(line: string, options?: SubmitOptions): Promise<number>;

  /** Reads the lines linearizably. */
  abstract read(options?: SubmitOptions): Promise<string[]>;

  status(): NodeStatus & { readonly term: number } {
    const status = this.server.status();
    return { ...status, term: status.currentTerm };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.server.close();
  }

  protected apply<Result>(line: string, finish: () => Result): Result | Promise<Result> {
    this.calls.push(`apply ${line}`);
    const add = (): Result => {
      this.lines.push(line);
      return finish();
    };
    const waiting = this.options.beforeApply?.(line, this);
    return waiting instanceof Promise ? waiting.then(add) : add();
  }

  protected snapshot(): Uint8Array {
    return encode(JSON.stringify(this.lines));
  }

  protected async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    this.calls.push("restore");
    let text = "";
    for await (const chunk of chunks) {
      text += decode(chunk);
      await this.options.afterChunk?.(this);
    }
    this.lines = JSON.parse(text);
  }
}

class LogProgram extends Program {
  server!: RaftServer;

  async start(): Promise<Program> {
    const { beforeApply: _, afterChunk: __, snapshotOf: ___, imports, durableOf, ...options } = this.options;
    const all: RaftServerOptions = {
      ...options,
      durable: durableOf?.(this),
      apply: ({ index, data }) =>
        this.apply(decode(data), () => {
          if (decode(data) === snapshotLine) this.server.snapshot(index, this.snapshot()).catch(() => {});
        }),
      restore: (chunks) => this.restore(chunks),
    };
    if (imports) await RaftServer.importState(all, this.snapshot(), imports);
    this.server = await RaftServer.start(all);
    return this;
  }

  async add(line: string, options?: SubmitOptions): Promise<number> {
    return (await this.server.propose(encode(line), options)).index;
  }

  async read(options?: SubmitOptions): Promise<string[]> {
    await this.server.readBarrier(options);
    return [...this.lines];
  }
}

class MachineProgram extends Program {
  server!: ReplicatedStateMachine<string, number, null, string[]>;

  async start(): Promise<Program> {
    const { beforeApply: _, afterChunk: __, snapshotOf, imports, durableOf, ...options } = this.options;
    const machine = {
      commandCodec: { encode, decode },
      durable: durableOf?.(this),
      snapshotDue: 0,
      apply: (line: string, { index }: { readonly index: number }) =>
        this.apply(line, () => {
          if (line === snapshotLine) machine.snapshotDue = index;
          return index;
        }),
      query: () => [...this.lines],
      snapshot: () => snapshotOf?.(this) ?? sourceOf([this.snapshot()]),
      restore: (chunks: AsyncIterable<Uint8Array>) => this.restore(chunks),
    };
    if (imports) await ReplicatedStateMachine.importState({ ...options, machine }, imports);
    this.server = await ReplicatedStateMachine.start<string, number, null, string[]>({ ...options, machine });
    return this;
  }

  add(line: string, options?: SubmitOptions): Promise<number> {
    return this.server.submit(line, options);
  }

  read(options?: SubmitOptions): Promise<string[]> {
    return this.server.read(null, options);
  }
}

const programs = { RaftServer: LogProgram, ReplicatedStateMachine: MachineProgram };

/** The name of a layer. */
export type Layer = keyof typeof programs;

/** A running cluster that has a leader. */
export interface LayerContext {
  readonly layer: Layer;
  readonly simulation: Simulation;
  readonly cluster: SimulatedCluster<Program, ProgramOptions, MembersClient, unknown>;
  readonly leader: Program;
  /** The other members. The name of a member's machine is its `options.id`. */
  readonly followers: readonly Program[];
}

type TestOptions = ClusterOptions<ProgramOptions> & { readonly seed?: number };
type TestBody = (context: LayerContext) => Promise<void>;

/** Defines a test of one layer, in virtual time. */
export function testLayer(layer: Layer, name: string, options: TestOptions, body: TestBody): void {
  const kind: ServerKind<Program, ProgramOptions, MembersClient, unknown> = {
    start: (options) => new programs[layer](options).start(),
    connect: (addresses, options) => new MembersClient(addresses, options),
  };
  const test = simulatedTests({
    topic: layer,
    limitMs: 600_000,
    limits: { maxRetainedBytes: 0 },
    start: (simulation, options) => new SimulatedCluster(simulation, kind, options),
  });
  test(name, options, async (cluster, simulation) => {
    const all = await cluster.startAll();
    await cluster.until("a leader", () => all.every(({ server }) => server.leader !== null));
    const leader = cluster.server(cluster.leader() ?? "");
    await body({ layer, simulation, cluster, leader, followers: all.filter((one) => one !== leader) });
    await cluster.stopAll();
  });
}

/** Defines the same test for both layers. */
export function testLayers(name: string, options: TestOptions, body: TestBody): void {
  testLayer("RaftServer", name, options, body);
  testLayer("ReplicatedStateMachine", name, options, body);
}
