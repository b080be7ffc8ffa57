/** Speculative execution on a leader whose log the test commits entry by entry. */
import { assertEquals, assertMatch, assertRejects } from "@std/assert";
import { CborReader } from "../../../../raft/common/encoding/cbor_reader.ts";
import type { Running } from "../../../../raft/rsm/service/served_machine.ts";
import type { LogCommand } from "../../../../raft/replicate/speculation/changes_entry.ts";
import { Overruns } from "../../../../raft/replicate/speculation/overruns.ts";
import { SpeculativeExecutor } from "../../../../raft/replicate/speculation/executor.ts";
import { SpeculativeSessions } from "../../../../raft/replicate/speculation/speculative_sessions.ts";
import { Service, speculate } from "../../../../raft/mod.ts";
import { SeededRandom, Simulation } from "../../../../raft/testing/mod.ts";
import { currentVersion, minWireVersion } from "../../../../raft/core/version.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { Line } from "../../rsm/service/line_cluster.ts";

/** A line whose changes are the new words. A word that is a number takes that many milliseconds. */
class SpeculativeLine extends Line {
  readonly clock = new ManualClock();
  /** The words that ran on a speculative copy. */
  readonly runs: string[] = [];
  /** A word that must be in the line before any command runs. */
  migration: string | null = null;
  problem: string | null = null;
  isInitialized = false;

  digest = (): number => this.words.length;
  unavailableReason = (): string | null => this.problem;
  refusalOf = (word: string): string | null => word === "new" ? "too new" : null;

  running(): Running<string, string> {
    const words = [...this.words];
    return {
      digest: () => words.length,
      taskOf: (word) => word === null ? null : { name: word },
      prepare: (_context, changes) => {
        if (this.migration === null || words.includes(this.migration)) return this.problem;
        words.push(this.migration);
        changes.text(this.migration);
        return null;
      },
      run: (word, { refusal }, changes) => {
        if (refusal !== undefined) return refusal;
        if (word === "throw") throw new Error("corrupt copy");
        this.runs.push(word);
        this.clock.stall(Number(word) || 0);
        changes.text(word);
        return String(words.push(word));
      },
    };
  }

  /** An entry with the word "void" has no effect. */
  repeat(changes: Uint8Array): boolean {
    const words: string[] = [];
    for (const reader = new CborReader(changes); reader.offset < changes.length;) words.push(reader.text());
    return !words.includes("void") && this.words.push(...words) > 0;
  }
}

/** An executor with one open session. */
class Leader {
  readonly line = new SpeculativeLine();
  readonly sessions = new SpeculativeSessions(this.line);
  readonly events: string[] = [];
  /** For each answered request: its results, or else the reason or kind of its outcome. */
  readonly replies: string[] = [];
  readonly proposed: { readonly command: LogCommand<string, string>; readonly end: (outcome: object) => void }[] = [];
  readonly requestedVersions: number[] = [];
  readonly voters: Promise<{ figures: { overruns: string } }>[] = [];
  readonly node = {
    id: "n1",
    leader: "n1",
    state: "running",
    version: currentVersion,
    clusterVersion: currentVersion,
    isClockChecked: true,
    readableState: { currentTerm: 1 },
    fail: (error: Error) => this.events.push(error.message),
  };
  readonly executor: SpeculativeExecutor<string, string, string, string>;
  mayUpgrade = false;
  isAgreed = true;
  #index = 0;

  constructor() {
    const { sessions, node, line: { clock } } = this;
    const emit = (kind: string): void => void this.events.push(kind);
    const requireVersion = (version: number): Promise<string | null> => {
      this.requestedVersions.push(version);
      if (this.mayUpgrade) node.clusterVersion = version;
      return Promise.resolve(this.mayUpgrade ? null : "old member");
    };
    const replica = {
      node,
      requireVersion,
      isAgreed: () => this.isAgreed,
      submitDecoded: (_: unknown, entry: Uint8Array, end: () => void) =>
        this.proposed.push({ command: sessions.commandCodec.decode(entry), end }),
    } as never;
    const overruns = new Overruns({ clock, electionTimeoutMs: 300, emit, askVoters: () => this.voters });
    const random = new SeededRandom(1);
    this.executor = new SpeculativeExecutor({ sessions, replica, clock, random, overruns, emit });
    this.#apply({ kind: "open" });
  }

  send(firstSerial: number, commands: (string | null)[], { session = 1, lowestSerial = 1, timeoutMs = Infinity } = {}) {
    const command = { kind: "batch", session, firstSerial, lowestSerial, commands } as const;
    this.executor.submitDecoded(command, this.sessions.commandCodec.encode(command), (outcome) => {
      if (outcome.kind !== "done") this.replies.push(outcome.kind === "notDone" ? outcome.reason : outcome.kind);
      else this.replies.push(outcome.result.kind === "results" ? outcome.result.results.join() : outcome.result.kind);
    }, timeoutMs);
  }

  /** Commits up to `count` entries. Returns the number of requests in each speculative one, and the kind of the others. */
  async commit(count = 100): Promise<(string | number)[]> {
    const entries = [];
    await this.line.clock.advance(0);
    while (entries.length < count && this.proposed.length > 0) {
      const { command, end } = this.proposed.shift()!;
      entries.push(command.kind === "changes" ? command.batches.length : command.kind);
      end({ kind: "done", result: this.#apply(command) });
      await this.line.clock.advance(0);
    }
    return entries;
  }

  /** Lets Raft reject the next entry. */
  async reject(outcome: object = { kind: "notDone", reason: "diskFull" }): Promise<void> {
    await this.commit(0);
    this.proposed.shift()?.end(outcome);
  }

  #apply(command: LogCommand<string, string>) {
    return this.sessions.apply(command, { clusterTimeMs: this.line.clock.wallMs(), index: ++this.#index });
  }
}

function test(name: string, run: (leader: Leader) => Promise<void>): void {
  Deno.test(`speculation: ${name}`, () => run(new Leader()));
}

test("waiting requests share an entry, and take effect only when it is committed", async (leader) => {
  leader.send(1, ["a", null]);
  leader.send(3, ["b"]);
  leader.send(1, ["c"], { session: 7 });
  assertEquals(await leader.commit(1), ["begin"]);
  assertEquals([leader.line.runs, leader.line.words, leader.replies], [["a", "b"], [], []]);
  assertEquals(await leader.commit(), [3]);
  assertEquals([leader.line.words, leader.replies], [["a", "b"], ["1,", "2", "expired"]]);
  leader.send(4, []);
  assertEquals([await leader.commit(), leader.requestedVersions], [["batch"], []]);
});

test("a resent command waits for its first copy, and an abandoned one does not run", async (leader) => {
  leader.send(3, ["c"], { lowestSerial: 2 });
  leader.send(3, ["c"]);
  leader.send(1, ["a", "b"]);
  assertEquals(await leader.commit(), ["begin", 2, 1]);
  assertEquals([leader.line.runs, leader.replies], [["c", "b"], ["1", ",2", "1"]]);
});

test("a request is refused after its deadline, on a follower, and if no copy can be made", async (leader) => {
  leader.send(1, ["a"]);
  await leader.reject();
  leader.send(1, ["a"]);
  await leader.reject({ kind: "unknown" });
  leader.send(1, ["a"], { timeoutMs: 5 });
  leader.line.clock.stall(6);
  assertEquals(await leader.commit(), ["begin"]);
  leader.node.leader = "n2";
  leader.send(1, ["a"]);
  assertEquals(await leader.commit(), []);
  assertEquals([leader.replies, leader.line.runs], [["diskFull", "timeout", "overloaded", "notLeader"], []]);
});

test("after a lost entry or a new term, commands run on a new copy", async (leader) => {
  leader.send(1, ["a"]);
  await leader.commit(1);
  leader.send(2, ["b"]);
  await leader.reject();
  assertEquals(await leader.commit(), [1, "begin", 1]);
  leader.node.readableState.currentTerm++;
  leader.send(3, ["c"]);
  assertEquals(await leader.commit(), ["begin", 1]);
  assertEquals([leader.line.words, leader.replies], [["b", "c"], ["diskFull", "1", "2"]]);
});

test("a request whose entries are always void is isolated, and refused after eight runs", async (leader) => {
  leader.send(1, ["a"]);
  leader.send(2, ["void"]);
  await leader.commit();
  assertEquals(leader.replies, ["1", "timeout"]);
  assertEquals(leader.line.runs, ["a", "void", "a", "void", "a", ...Array(6).fill("void")]);
});

test("the commands of an entry and the entries in flight are limited", async (leader) => {
  using _limits = setThresholds({ "leaderRuns.maxCommands": 2, "leaderRuns.maxEntries": 2 });
  for (let serial = 1; serial <= 5; serial++) leader.send(serial, ["a"]);
  await leader.commit(1);
  assertEquals([leader.proposed.length, await leader.commit()], [2, [2, 2, 1]]);
});

for (const [kind, word] of [["large", "x".repeat(40)], ["slow", "21"]] as const) {
  test(`a ${kind} request is split, and the refusal of its first part is an unknown outcome`, async (leader) => {
    using _limit = setThresholds({ "leaderRuns.maxBytes": 32 });
    leader.send(1, [word, "b"]);
    leader.send(3, ["c"]);
    assertEquals(await leader.commit(), ["begin", 1, 2]);
    leader.send(1, [word, "b"]);
    await leader.commit();
    assertEquals(leader.line.runs, [word, "b", "c"]);
    leader.send(4, [word, "e"]);
    await leader.reject();
    assertEquals(leader.replies, ["1", "3", "1,2", "unknown"]);
  });
}

test("a migration has its own entry, and no command runs while it fails", async (leader) => {
  leader.line.problem = "cannot migrate";
  leader.send(1, ["a"]);
  await leader.commit();
  Object.assign(leader.line, { problem: null, migration: "migrated" });
  leader.send(1, ["a"]);
  await leader.commit(0);
  assertEquals([leader.proposed.length, await leader.commit()], [2, [0, 1]]);
  assertEquals([leader.line.words, leader.replies], [["migrated", "a"], ["unavailable", "2"]]);
});

test("the copy is renewed every ten seconds; a difference is reported, and a corrupt copy stops the node", async (leader) => {
  for (const serial of [1, 2, 3]) {
    if (serial === 3) leader.line.words.push("extra");
    leader.send(serial, ["a"]);
    await leader.commit(1);
    leader.line.clock.stall(serial === 1 ? 10_000 : 0);
    if (serial === 1) continue;
    await leader.commit();
    leader.line.clock.stall(10_000);
  }
  leader.send(4, ["throw"]);
  await leader.commit();
  assertEquals([leader.replies, leader.events], [["1", "2", "4"], ["stateDiffers", "corrupt copy"]]);
});

test("a command that has outlasted the election timeout does not run again", async (leader) => {
  leader.send(1, ["300"]);
  await leader.commit(1);
  await leader.reject();
  leader.send(1, ["300", "b"]);
  await leader.commit();
  assertEquals([leader.line.runs, leader.events], [["300", "b"], ["commandSlow"]]);
  assertMatch(leader.replies[1] ?? "", /ran for 300 ms.*,1$/);
});

test("a command that another voter may be running holds up the later ones", async (leader) => {
  const voter = Promise.withResolvers<{ figures: { overruns: string } }>();
  leader.voters.push(voter.promise, new Promise(() => {}));
  for (const [at, word] of ["a", "b", "c"].entries()) leader.send(at + 1, [word]);
  assertEquals(await leader.commit(), ["begin"]);
  voter.resolve({ figures: { overruns: '[["call 1.2", 400]]' } });
  await leader.commit();
  assertEquals(leader.line.runs, ["a"]);
  await leader.line.clock.advance(1_400);
  assertEquals(leader.line.runs, ["a", "b", "c"]);
});

test("after old entries, commands wait until the replicas agree", async (leader) => {
  leader.line.isInitialized = leader.mayUpgrade = true;
  leader.sessions.apply({ kind: "plain", commands: ["a"] }, { clusterTimeMs: 0, index: 1 });
  leader.isAgreed = false;
  leader.node.clusterVersion = minWireVersion;
  leader.send(1, ["v4"]);
  assertEquals(await leader.commit(), ["begin"]);
  await leader.line.clock.advance(350);
  assertEquals(await leader.commit(), []);
  leader.isAgreed = true;
  await leader.line.clock.advance(5);
  assertEquals([await leader.commit(), leader.replies, leader.requestedVersions], [[1], ["2"], [currentVersion]]);
});

Deno.test("Service: refuses a machine with `running` or `repeat`, unless it is given `speculate`", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const line = new SpeculativeLine();
    const peers = { n1: "127.0.0.1:1" };
    const options = { id: "n1", listen: peers.n1, peers, dataDir: "data", platform: simulation.process("n1").start() };
    for (const machine of [line, Object.assign(new Line(), { repeat: () => true })]) {
      await assertRejects(() => Service.start(machine, options), TypeError, "{ speculate }");
    }
    await using service = await Service.start(line, options, { speculate });
    await using client = service.client();
    assertEquals([await client.execute("a"), line.runs], ["1", ["a"]]);
  });
});
