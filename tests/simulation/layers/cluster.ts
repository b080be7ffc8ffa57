/**
 * The hosts of a run, each with its program and its state file.
 *
 * @module
 */
import type { KillOptions, SimulatedProcess } from "../../../raft/testing/mod.ts";
import { type LayersContext, Machine } from "./machine.ts";
import { type Program, startProgram } from "./program.ts";
import { StateFile } from "./state_file.ts";

const dataDir = "/data";

export class LayersCluster {
  readonly ids: readonly string[];
  /** The nodes that bootstrap the cluster. The others join it. */
  readonly initialIds: readonly string[];
  /** The programs that have started and were not killed since. */
  readonly programs = new Map<string, Program>();
  readonly #context: LayersContext;
  readonly #files = new Map<string, StateFile>();

  constructor(context: LayersContext, initialIds: readonly string[], joiningIds: readonly string[]) {
    this.#context = context;
    this.initialIds = initialIds;
    this.ids = [...initialIds, ...joiningIds];
  }

  get addresses(): string[] {
    return this.ids.map((id) => this.address(id));
  }

  address(id: string): string {
    return `127.0.0.1:${7001 + this.ids.indexOf(id)}`;
  }

  process(id: string): SimulatedProcess {
    return this.#context.simulation.process(id);
  }

  file(id: string): StateFile {
    const file = this.#files.get(id) ?? new StateFile();
    this.#files.set(id, file);
    return file;
  }

  /** Returns a node's program, unless it is dead, starting or paused. */
  awake(id: string): Program | undefined {
    return this.process(id).state === "running" ? this.programs.get(id) : undefined;
  }

  /** Returns a node that considers itself the leader. */
  leader(): string | undefined {
    return [...this.programs].find(([, { node }]) => node.leader === node.id)?.[0];
  }

  /** Starts a node, unless its process is alive. No fault of this scenario excuses a failure. */
  start(id: string): void {
    const { simulation, plan, history } = this.#context;
    const process = this.process(id);
    if (process.isAlive) return;
    const platform = { ...process.start(), walLimits: plan.walLimits };
    const peers = Object.fromEntries(this.initialIds.map((name) => [name, this.address(name)]));
    startProgram(this.#context, new Machine(this.#context, id, platform.clock, this.file(id)), {
      id,
      dataDir,
      platform,
      listen: this.address(id),
      ...id in peers ? { peers } : { join: Object.values(peers) },
      forward: plan.forward,
      timeoutMs: plan.timeoutMs,
      limits: plan.limits,
      onEvent: ({ event, message }) => simulation.trace.line(simulation.nowMs, `${id}: ${event}: ${message}`),
      onStopped(error) {
        if (error !== null) history.fail("node-failure", `${id}: ${error.stack}`);
      },
    }).then((program) => {
      if (process.isAlive) this.programs.set(id, program);
    }, (error) => history.fail("node-start", `${id}: ${error.stack}`));
  }

  kill(id: string, how: KillOptions): void {
    this.programs.delete(id);
    this.process(id).kill(how);
  }

  /** Kills all nodes and copies their data directories. Returns a function that puts the copies back. */
  backUp(): () => void {
    this.killAll();
    const images = this.ids.map((id) => ({ id, image: this.process(id).disk.image(dataDir) }));
    return () => images.forEach(({ id, image }) => this.process(id).disk.restore(dataDir, image));
  }

  killAll(): void {
    for (const id of this.ids) this.kill(id, { kind: "process" });
  }

  /** Deletes the data directory of a dead node, but not its state file. */
  empty(id: string): void {
    this.process(id).disk.restore(dataDir, new Map(), true);
  }
}
