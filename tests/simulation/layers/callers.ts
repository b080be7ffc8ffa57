/**
 * Calls on any node: a steady trickle of commands and reads, and bursts that exceed what a slow machine can apply.
 *
 * @module
 */
import { isNonVoter } from "../../../raft/core/configuration.ts";
import { NotDoneError, type SubmitOptions, UnknownOutcomeError } from "../../../raft/mod.ts";
import type { LayersCluster } from "./cluster.ts";
import { commandOf, type LayersContext } from "./machine.ts";
import type { Program } from "./program.ts";
import { power } from "./power.ts";

export class Callers {
  answered = 0;
  readonly #context: LayersContext;
  readonly #cluster: LayersCluster;
  /** The calls in flight, by id. */
  readonly #pending = new Map<number, Program>();
  /** The last command that succeeded in each process. */
  readonly #lastDone = new Map<Program, { readonly id: number; readonly index: number }>();
  #lastId = 0;

  constructor(context: LayersContext, cluster: LayersCluster) {
    this.#context = context;
    this.#cluster = cluster;
  }

  /** Whether a program has calls in flight. */
  isWaiting(program: Program): boolean {
    return [...this.#pending.values()].includes(program);
  }

  /** Makes calls until the signal is aborted. */
  async run(signal: AbortSignal): Promise<void> {
    const { simulation, random } = this.#context;
    while (!signal.aborted) {
      const name = random.pick(this.#cluster.ids);
      if (random.chance(0.4)) void this.read(name, this.#drawOptions());
      else this.burst(name, random.pick([1, 1, 1, 4]));
      await simulation.sleep(random.between(0, 100));
    }
  }

  /** Starts several commands in one turn. */
  burst(name: string, count: number): void {
    for (let started = 0; started < count; started++) void this.write(name, this.#drawOptions());
  }

  /** Runs a command, checks its outcome, and returns whether it succeeded. */
  write(name: string, options: SubmitOptions = {}): Promise<boolean> {
    const { plan, history, counters, random } = this.#context;
    return this.#call(name, "command", async (program, id) => {
      try {
        const result = await program.write(commandOf(id, random.integer(plan.maxPaddingBytes + 1)), options);
        history.succeeded(id, result, program.machine.state);
        if (plan.forward) this.#checkForwarding(program, id, result.index);
      } catch (error) {
        if (error instanceof NotDoneError) history.refused(id, error.reason);
        if (error instanceof NotDoneError && error.reason === "overloaded") {
          counters.add("command refused as overloaded");
        }
        if (error instanceof UnknownOutcomeError) counters.add("write of unknown outcome");
        throw error;
      }
    });
  }

  /** Runs a linearizable read, checks its answer, and returns whether it succeeded. */
  read(name: string, options: SubmitOptions = {}): Promise<boolean> {
    const { history } = this.#context;
    const minCount = history.count;
    return this.#call(name, "read", async (program) => history.read(name, await program.read(options), minCount));
  }

  async #call(name: string, kind: string, call: (program: Program, id: number) => Promise<void>): Promise<boolean> {
    const { simulation } = this.#context;
    const program = this.#cluster.awake(name);
    if (program === undefined) return false;
    const id = ++this.#lastId;
    const note = (text: string): void => simulation.trace.line(simulation.nowMs, `${name}: ${kind} ${id} ${text}`);
    note("begins");
    this.#pending.set(id, program);
    try {
      await call(program, id);
      note("is done");
      this.answered++;
      return true;
    } catch (error) {
      if (!(error instanceof NotDoneError || error instanceof UnknownOutcomeError)) throw error;
      note(`fails with ${error.name}: ${error.reason}`);
      return false;
    } finally {
      this.#pending.delete(id);
    }
  }

  /** The commands of one process that succeed must run in the order of their calls. */
  #checkForwarding(program: Program, id: number, index: number): void {
    const { history, counters } = this.#context;
    const { role, configuration } = program.node.status();
    if (role !== "leader") counters.add("command forwarded");
    if (isNonVoter(configuration, program.node.id)) counters.add("command forwarded by a non-voter");
    const last = this.#lastDone.get(program);
    if (last !== undefined && Math.sign(id - last.id) !== Math.sign(index - last.index)) {
      history.fail("linearizability", `commands ${last.id} and ${id} of one node ran at ${last.index} and ${index}`);
    }
    this.#lastDone.set(program, { id, index });
  }

  #drawOptions(): SubmitOptions {
    const { simulation, random } = this.#context;
    if (random.chance(0.8)) return {};
    const timeoutMs = 1 + 500 * power(random.next(), 3);
    if (random.chance(0.5)) return { timeoutMs };
    const controller = new AbortController();
    simulation.clock.after(timeoutMs, () => controller.abort());
    return { signal: controller.signal };
  }
}
