/** Tests the local copy of the state that a `connect()` client keeps. The test controls the node's answers. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { CborWriter } from "../../../../raft/common/encoding/cbor_writer.ts";
import { sleep } from "../../../../raft/common/ports/clock.ts";
import type { FeedAnswer, FeedQuery } from "../../../../raft/replicate/feed/feed_protocol.ts";
import { ObjectMachine } from "../../../../raft/replicate/object_machine.ts";
import { encodePlain } from "../../../../raft/replicate/state/codec.ts";
import { StateCopy } from "../../../../raft/replicate/feed/state_copy.ts";
import { CallError } from "../../../../raft/rsm/service/client/contracts/call_error.ts";
import type { ServiceCallOptions } from "../../../../raft/rsm/service/client/contracts/options.ts";
import type { Simulation } from "../../../../raft/testing/mod.ts";
import { simulatedTests } from "../../../support/simulate.ts";

interface State {
  text: string;
}

/** A node and a client's copy of its state. The state is sent in ten chunks, and each answer takes 10 ms. */
class StateCopyFixture {
  readonly machine: ObjectMachine<State>;
  readonly copy: StateCopy;
  readonly queries: FeedQuery[] = [];
  answerMs = 10;
  alter = (answer: FeedAnswer): FeedAnswer => answer;
  /** Answers a long-poll query. The default implementation never answers. */
  wait = (): Promise<FeedAnswer> => new Promise(() => {});
  #id = 0;

  constructor(readonly simulation: Simulation) {
    const { clock, random } = simulation;
    const fill = (state: State, letter: unknown): void => void (state.text = String(letter).repeat(950));
    this.machine = new ObjectMachine({ text: "" }, { fill }, clock, random);
    const read = async (query: FeedQuery, { signal }: ServiceCallOptions = {}): Promise<FeedAnswer> => {
      this.queries.push(query);
      const answer = this.alter(this.machine.query(query));
      await sleep(clock, this.answerMs, signal);
      return answer;
    };
    this.copy = new StateCopy({ read, wait: () => this.wait() }, { clock, random, timeoutMs: 1000 });
    this.fill("a");
  }

  /** The distinct letters in the text of the client's copy. */
  get letters(): string {
    return this.copy.read(({ text }: State) => [...new Set(text)].join(""));
  }

  get loads(): number {
    return this.queries.filter((query) => query.kind === "since" && query.id === 0).length;
  }

  fill(letter: string): void {
    const changes = new CborWriter();
    const argument = encodePlain(letter, "argument") as Uint8Array;
    this.machine.running(false).run({ kind: "call", name: "fill", argument }, { clusterTimeMs: 0 }, changes);
    this.machine.repeat(changes.finish(), { id: ++this.#id, sequence: this.#id });
  }
}

const test = simulatedTests({
  topic: "state copy",
  thresholds: { "transfers.chunkBytes": 100, "stateSlices.bytes": 100, "feed.answerItems": 1 },
  limitMs: 60_000,
  start: (simulation) => new StateCopyFixture(simulation),
});

const faults: Record<string, (answer: Extract<FeedAnswer, { kind: "chunk" }>) => FeedAnswer> = {
  "wrong bytes": (chunk) => chunk.at === 5 ? { ...chunk, bytes: chunk.bytes.map(() => 98) } : chunk,
  "undecodable bytes": (chunk) => ({ ...chunk, bytes: chunk.bytes.map(() => 255) }),
  "a different id and no checksum": (chunk) => ({
    ...chunk,
    checksum: null,
    ...chunk.at === 5 && { id: 99, bytes: chunk.bytes.map(() => 98) },
  }),
};
for (const [name, fault] of Object.entries(faults)) {
  test(`a load restarts after a chunk with ${name}`, async (world) => {
    world.alter = (answer) => answer.kind === "chunk" && world.loads === 1 ? fault(answer) : answer;
    await world.copy.update();
    assertEquals([world.letters, world.loads], ["a", 2]);
  });
}

test("a caller's abort or timeout fails only that caller, and the load resumes where it stopped", async (world) => {
  const [driver, waiter] = [new AbortController(), new AbortController()];
  const failures = Promise.allSettled([
    world.copy.update({ signal: driver.signal }),
    world.copy.update({ signal: waiter.signal }),
    world.copy.update({ timeoutMs: 15 }),
    world.copy.update({ timeoutMs: -1 }),
  ]);
  const remaining = world.copy.update();
  await world.simulation.sleep(25);
  waiter.abort();
  driver.abort(new CallError("notDone", "aborted", "its signal was aborted"));
  const reasons = (await failures).map((result) => result.status === "rejected" && result.reason.reason);
  assertEquals(reasons, ["aborted", "aborted", "timeout", "invalid"]);
  await remaining;
  assertEquals([world.letters, world.loads], ["a", 1]);
});

test("an update sees the latest writes, even if a load was already running and answers are partial", async (world) => {
  const first = world.copy.update();
  await world.simulation.sleep(25);
  for (const letter of "bcd") world.fill(letter);
  await Promise.all([first, world.copy.update()]);
  assertEquals([world.letters, world.loads], ["d", 1]);
});

test("changes that do not match the state cause a reload", async (world) => {
  await world.copy.update();
  world.fill("b");
  // The first change is a digest check that fails. The second change has an unknown kind.
  for (const changes of [Uint8Array.of(9, 0), Uint8Array.of(23)]) {
    world.alter = (answer) => answer.kind === "changes" ? { ...answer, changes: [{ id: 50, changes }] } : answer;
    await world.copy.update();
  }
  assertEquals([world.letters, world.loads], ["b", 3]);
});

test("follow() does not reload when a node does not know the copy's id, and survives a silent node", async (world) => {
  const { copy, simulation } = world;
  await copy.update();
  world.wait = () => simulation.sleep(10).then(() => ({ kind: "none" }));
  const first = copy.nextChange(copy.closed);
  await simulation.sleep(2000);
  world.fill("b");
  await first;
  world.wait = () => new Promise(() => {});
  const second = copy.nextChange(copy.closed);
  await simulation.sleep(5000);
  world.fill("c");
  await second;
  assertEquals([world.letters, world.loads], ["c", 1]);
  assert(world.queries.length < 60, `${world.queries.length} queries`);
});

test("if a long poll is refused, follow() fails with the same error", async (world) => {
  await world.copy.update();
  world.wait = () => Promise.reject(new CallError("notDone", "forbidden", "no token"));
  await assertRejects(() => world.copy.nextChange(world.copy.closed), CallError, "no token");
});

test("reads share one new query behind an overdue one, but overlap once that latency is usual", async (world) => {
  const { copy, queries, simulation } = world;
  await copy.update();
  world.answerMs = 400;
  for (const [letter, count] of [["b", 2], ["c", 4]] as const) {
    queries.length = 0;
    const first = copy.update();
    await simulation.sleep(300);
    world.fill(letter);
    const reads = [1, 2, 3].map(() => copy.update().then(() => world.letters));
    assertEquals([await Promise.all(reads), queries.length], [[letter, letter, letter], count]);
    await first;
  }
});
