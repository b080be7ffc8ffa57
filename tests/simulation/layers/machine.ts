/**
 * The state machine of both layers. Each of its calls may wait, and it reports a call that overlaps another.
 *
 * @module
 */
import { crc32 } from "../../../raft/common/encoding/checksums.ts";
import { type Clock, sleep } from "../../../raft/common/ports/clock.ts";
import type { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import type { Counters } from "../reports/counters.ts";
import { emptyState, type History, type State } from "./history.ts";
import type { LayersPlan } from "./plan.ts";
import { emptyFile, type StateFile } from "./state_file.ts";
import { power } from "./power.ts";

/** What the parts of a run share. */
export interface LayersContext {
  readonly simulation: Simulation;
  readonly plan: LayersPlan;
  readonly history: History;
  readonly counters: Counters;
  readonly random: SeededRandom;
}

/** Where a command stands in the log. `RaftServer` has no cluster time. */
interface Slot {
  readonly index: number;
  readonly term: number;
  readonly clusterTimeMs?: number;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** Returns the command with a positive id. */
export function commandOf(id: number, paddingBytes: number): Uint8Array {
  return encoder.encode(`${id}${" ".repeat(paddingBytes)}`);
}

export class Machine {
  state: State;
  /** Called with the index of each command. */
  onApply: ((index: number) => void) | null = null;
  /** Called at the end of each commit. */
  onCommit: ((state: State) => void) | null = null;
  /** If set, each command takes exactly this long, in milliseconds. */
  applyMs: number | null = null;
  readonly #context: LayersContext;
  readonly #name: string;
  readonly #clock: Clock;
  readonly #file: StateFile;
  /** Machines differ in speed, so a follower may be slower than its leader. */
  readonly #maxWaitMs: number;
  /** The call that has not settled yet. */
  #running: string | null = null;
  /** Whether the state is still the one that was found in the file. */
  #isFromFile: boolean;
  /** Number of commands since the last commit. */
  #uncommitted = 0;

  constructor(context: LayersContext, name: string, clock: Clock, file: StateFile) {
    this.#context = context;
    this.#name = name;
    this.#clock = clock;
    this.#file = file;
    this.#maxWaitMs = context.plan.maxWaitMs * context.random.between(0.2, 1);
    this.#isFromFile = file.contents.position !== null;
    this.state = context.plan.isDurable ? file.contents.state : emptyState;
  }

  /** Applies a command. `finish` runs as the last step, and makes the result. */
  apply<Result>(command: Uint8Array, slot: Slot, finish: (state: State) => Result): Result | Promise<Result> {
    const { plan, history, counters } = this.#context;
    const { index, term, clusterTimeMs = 0 } = slot;
    const id = Number(decoder.decode(command));
    const waits = id % plan.waitsEvery === 0;
    if (plan.isDurable && this.isFull()) history.fail("state-machine-safety", `the batch of ${this.#name} overflows`);
    this.#uncommitted++;
    this.onApply?.(index);
    if (waits) counters.add("apply awaited");
    if (this.#isFromFile) counters.add("state resumed from its file");
    this.#isFromFile = false;
    history.checkState(`before command ${id}, ${this.#name}`, this.state);
    return this.#run("apply", waits, () => {
      const hash = crc32(encoder.encode(`${this.state.hash} ${crc32(command)} ${clusterTimeMs}`));
      this.state = { count: this.state.count + 1, hash, index, term };
      history.applied(this.#name, id, this.state);
      // The bytes are the machine's own, so this must not change the log.
      command.fill(0);
      return finish(this.state);
    });
  }

  /** Returns the state for a query, a digest or a snapshot. */
  view(call: string): State {
    this.#begin(call);
    this.#running = null;
    return this.state;
  }

  /** Answers a query. One that overlaps a restore gives a wrong state, which must not reach the caller. */
  query(): State | Promise<State> {
    const { plan, counters, random } = this.#context;
    if (plan.queries === "synchronous") return this.view("query");
    counters.add("query awaited");
    if (plan.queries === "exclusive") return this.#run("query", true, () => this.state);
    const state = this.view("query");
    const answer = (): State => this.#running === "restore" ? { ...state, hash: -1 } : state;
    return sleep(this.#clock, 6_000 * power(random.next(), 8)).then(answer);
  }

  /** Like {@link snapshot}, but may wait before it copies the file. `finish` makes the result. */
  lateSnapshot<Result>(finish: (bytes: Uint8Array) => Result): Result | Promise<Result> {
    const waits = this.#drawWait();
    if (waits) this.#context.counters.add("snapshot awaited");
    return this.#run("snapshot", waits, () => finish(this.snapshot()));
  }

  /** Returns a copy of the file, which includes its position. */
  snapshot(): Uint8Array {
    const position = this.#file.contents.position?.toHex() ?? null;
    return encoder.encode(JSON.stringify({ state: this.view("snapshot"), position }));
  }

  /** Overwrites the file in place, so a crash leaves a wrong state with the old position or with the snapshot's. */
  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    this.#begin("restore");
    this.#isFromFile = false;
    this.#file.corrupt(this.#file.contents.position);
    let text = "";
    for await (const chunk of chunks) text += decoder.decode(chunk);
    const { state, position }: { state: State; position: string | null } = JSON.parse(text);
    this.#file.corrupt(position === null ? null : Uint8Array.fromHex(position));
    await sleep(this.#clock, this.#context.random.pick([0, 10, 500]));
    this.state = state;
    this.#context.history.checkState(`after a restore, ${this.#name}`, this.state);
    this.#running = null;
  }

  position(): Uint8Array | null | Promise<Uint8Array | null> {
    return this.#run("position", this.#drawWait(), () => this.#file.contents.position);
  }

  commit(position: Uint8Array): void | Promise<void> {
    return this.#run("commit", this.#drawWait(), () => {
      if (this.isFull()) this.#context.counters.add("full batch committed");
      this.#uncommitted = 0;
      // The microtasks of a killed process still run.
      if (this.#context.simulation.process(this.#name).isAlive) this.#file.commit({ state: this.state, position });
      this.onCommit?.(this.state);
    });
  }

  isFull(): boolean {
    return this.#uncommitted >= this.#context.plan.maxBatch;
  }

  reset(): void | Promise<void> {
    if (this.#isFromFile) this.#context.counters.add("state file rebuilt");
    this.#isFromFile = false;
    this.#file.corrupt(this.#file.contents.position);
    return this.#run("reset", this.#drawWait(), () => {
      this.state = emptyState;
      this.#file.contents = emptyFile;
    });
  }

  #drawWait(): boolean {
    return this.#context.random.chance(1 / this.#context.plan.waitsEvery);
  }

  #run<Result>(call: string, waits: boolean, effect: () => Result): Result | Promise<Result> {
    this.#begin(call);
    const end = (): Result => {
      this.#running = null;
      return effect();
    };
    if (call === "apply" && this.applyMs !== null) return sleep(this.#clock, this.applyMs).then(end);
    if (!waits) return end();
    if (this.#maxWaitMs === 0) return Promise.resolve().then(end);
    return sleep(this.#clock, this.#context.random.between(0, this.#maxWaitMs)).then(end);
  }

  #begin(call: string): void {
    if (this.#running !== null) {
      this.#context.history.fail("state-machine-safety", `on ${this.#name}, ${call} runs during ${this.#running}`);
    }
    this.#running = call;
  }
}
