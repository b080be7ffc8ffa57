/**
 * The chapters of the demo. Each chapter changes a running cluster, explains what happens, and checks its claims, such
 * as "no other node leads that term".
 *
 * @module
 */
import { type Clerk, ClerkError, type KvStatus } from "../../mod.ts";
import { type DemoCluster, timeUntil } from "./demo_cluster.ts";
import type { Output } from "../common/output.ts";
import { type Palette, palette, renderBytes, renderDuration, renderTable, wrap } from "../common/render.ts";

/** Prints chapters, sentences and checked claims, and counts the claims. */
export class Narrator {
  /** Colours for words in a sentence. */
  readonly colors: Palette;
  readonly #output: Output;
  #chapters = 0;
  #claims = 0;
  #failed = 0;

  /** Prints to `output`. */
  constructor(output: Output) {
    this.#output = output;
    this.colors = palette(output.colors);
  }

  /** Number of claims so far. */
  get claims(): number {
    return this.#claims;
  }

  /** Number of claims that turned out to be false. */
  get failed(): number {
    return this.#failed;
  }

  /** Prints the title of a chapter. */
  chapter(title: string): void {
    this.#chapters += 1;
    this.#output.result(`\n${this.colors.strong(`${this.#chapters}. ${title}`)}`);
  }

  /** Prints a sentence. */
  say(sentence: string): void {
    this.#print("   ", sentence);
  }

  /** Prints a table, whose rows are not wrapped. */
  table(table: string): void {
    for (const row of table.split("\n")) this.#output.result(`   ${row}`);
  }

  /** Prints a sentence outside the chapters. */
  remark(sentence: string): void {
    this.#print("", sentence);
  }

  #print(indent: string, text: string): void {
    const columns = this.#output.isTerminal ? this.#output.columns - indent.length : Infinity;
    for (const line of wrap(text, columns)) this.#output.result(indent + line);
  }

  /** Prints a command and its result. */
  shell(command: string, result: string): void {
    this.#output.result(`   ${this.colors.faint("balsa>")} ${command}`);
    if (result !== "") this.#output.result(`   ${result}`);
  }

  /** Prints a claim and whether it is true. A single false claim makes the demo fail. */
  claim(isTrue: boolean, claim: string): void {
    this.#claims += 1;
    if (!isTrue) this.#failed += 1;
    this.say(isTrue ? `${this.colors.good("✓")} ${claim}` : this.colors.bad(`✗ FALSE: ${claim}`));
  }
}

/** How long a chapter waits for an expected event, such as a catch-up, in milliseconds. Enough for a busy machine. */
const timeoutMs = 60_000;

/** After this time without a leader, in milliseconds, the demo says that it is still waiting. */
const slowElectionMs = 5000;

/** The arguments of a chapter. */
export interface Stage {
  /** Prints the story. */
  readonly narrator: Narrator;
  /** The nodes. */
  readonly cluster: DemoCluster;
  /** A client that knows every node. */
  readonly clerk: Clerk;
  /** Aborted when the user stops the tour. */
  readonly signal: AbortSignal;
}

/** Returns the leader once there is one. Raft promises no time for an election, so a slow one refutes no claim. */
async function waitForLeader({ narrator, cluster, signal }: Stage): Promise<KvStatus> {
  while (true) {
    signal.throwIfAborted();
    const leader = cluster.leader();
    if (leader !== null) return leader;
    if (await timeUntil(() => signal.aborted || cluster.leader() !== null, slowElectionMs) === null) {
      narrator.say("No leader yet; the machine may be busy. Still waiting (Ctrl-C stops the tour)…");
    }
  }
}

/** The nodes elect a leader. */
export async function electLeader(stage: Stage): Promise<void> {
  const { narrator, cluster } = stage;
  narrator.chapter("Five nodes elect a leader");
  narrator.say(`${cluster.ids.join(", ")} listen on loopback, each with a log on disk; none of them leads yet.`);
  const start = performance.now();
  const leader = await waitForLeader(stage);
  const tookMs = performance.now() - start;
  narrator.claim(true, `${leader.id} is elected leader of term ${leader.term} after ${renderDuration(tookMs)}`);
  const leaders = cluster.statuses().filter((status) => status.role === "leader" && status.term === leader.term);
  narrator.claim(leaders.length === 1, "no other node leads that term");
}

/** A client puts a key, appends to it and reads it. */
export async function putGetAppend({ narrator, clerk }: Stage): Promise<void> {
  narrator.chapter("put, append, get");
  await clerk.put("color", "blue");
  narrator.shell("put color blue", "ok");
  await clerk.append("color", "-green");
  narrator.shell("append color -green", "ok");
  const value = await clerk.get("color");
  narrator.shell("get color", value);
  narrator.claim(value === "blue-green", "get sees what put and append have written");
  narrator.claim(await clerk.get("missing") === "", "a key that was never written has the empty value");
}

/** One client writes thousands of keys and reads them back, with many calls in flight. */
export async function manyKeys({ narrator, clerk }: Stage): Promise<void> {
  const count = 5000;
  narrator.chapter(`${count} keys`);
  const keys = Array.from({ length: count }, (_, index) => `key-${String(index).padStart(4, "0")}`);
  const startWrites = performance.now();
  await Promise.all(keys.map((key) => clerk.put(key, `value of ${key}`)));
  const writeMs = performance.now() - startWrites;
  narrator.say(
    `One client puts them all, many at a time: ${renderDuration(writeMs)}, ` +
      `${perSecond(count, writeMs)} puts/s, each synced to disk on a majority before it was answered.`,
  );
  const startReads = performance.now();
  const values = await Promise.all(keys.map((key) => clerk.get(key)));
  const readMs = performance.now() - startReads;
  narrator.say(`It reads them back: ${renderDuration(readMs)}, ${perSecond(count, readMs)} linearizable gets/s.`);
  const wrong = keys.filter((key, index) => values[index] !== `value of ${key}`).length;
  narrator.claim(wrong === 0, `all ${count} values match what was put`);
}

/** The leader fails. The remaining nodes elect a new leader, and no data is lost. */
export async function loseLeader(stage: Stage): Promise<void> {
  const { narrator, cluster, clerk } = stage;
  narrator.chapter("The leader fails");
  const old = await waitForLeader(stage);
  await clerk.put("before", "acknowledged by a majority");
  narrator.say(`${old.id} leads term ${old.term}. It is stopped while it is serving…`);
  const start = performance.now();
  await cluster.stopNode(old.id);
  const value = await clerk.get("before");
  await clerk.put("after", "written under the new leader");
  const tookMs = performance.now() - start;
  const newLeader = cluster.leader();
  narrator.say(`…and the client, which simply retries, gets its answer after ${renderDuration(tookMs)}.`);
  narrator.claim(
    newLeader !== null && newLeader.id !== old.id && newLeader.term > old.term,
    `${newLeader?.id ?? "no node"} leads term ${newLeader?.term ?? "?"}, without an operator's help`,
  );
  narrator.claim(value === "acknowledged by a majority", "the write that the old leader acknowledged has survived");
  await cluster.startNode(old.id);
  const caughtUpMs = await timeUntil(() => haveCaughtUp(cluster), timeoutMs);
  narrator.claim(
    caughtUpMs !== null,
    `${old.id} restarts, replays its log and has caught up ${renderDuration(caughtUpMs ?? timeoutMs)} later`,
  );
}

/** Many clients append to one key while the leader is cut off: each append must take effect exactly once. */
export async function concurrentClients({ narrator, cluster }: Stage): Promise<void> {
  const clientCount = 8;
  const appendCount = 50;
  narrator.chapter(`${clientCount} concurrent clients`);
  narrator.say(
    `Each appends ${appendCount} marks to the same key. Half-way, the leader's links are cut: clients that ` +
      "get no answer cannot know whether their append was applied, and retry it on the next leader.",
  );
  const clerks = Array.from({ length: clientCount }, () => cluster.clerk());
  try {
    let done = 0;
    const writers = clerks.map(async (clerk, client) => {
      for (let number = 0; number < appendCount; number += 1) {
        await clerk.append("marks", `${client}.${number} `);
        done += 1;
      }
    });
    const all = Promise.all(writers);
    all.catch(() => {}); // Reported when it is awaited below.
    await timeUntil(() => done >= (clientCount * appendCount) / 2, timeoutMs);
    const old = cluster.leader();
    if (old !== null) cluster.isolate([old.id]);
    const others = cluster.ids.filter((id) => id !== old?.id);
    const failoverMs = await timeUntil(() => cluster.leader(others) !== null, timeoutMs);
    narrator.say(
      `${old?.id} is cut off after ${done} of ${clientCount * appendCount} marks; ` +
        `${cluster.leader(others)?.id} becomes leader ${renderDuration(failoverMs ?? timeoutMs)} later.`,
    );
    cluster.heal();
    await all;
    checkMarks(narrator, (await clerks[0]?.get("marks")) ?? "", clientCount, appendCount);
  } finally {
    cluster.heal();
    await Promise.all(clerks.map((clerk) => clerk[Symbol.asyncDispose]()));
  }
}

function checkMarks(narrator: Narrator, value: string, clientCount: number, appendCount: number): void {
  const marks = value.split(" ").filter((mark) => mark !== "");
  const total = clientCount * appendCount;
  narrator.claim(
    marks.length === total && new Set(marks).size === total,
    `${total} appends, ${marks.length} marks, ${
      marks.length - new Set(marks).size
    } duplicates: each append took effect exactly once`,
  );
  const isInOrder = Array.from({ length: clientCount }, (_, client) => client).every((client) => {
    const own = marks.filter((mark) => mark.startsWith(`${client}.`)).map((mark) => Number(mark.split(".")[1]));
    return own.every((number, index) => number === index);
  });
  narrator.claim(isInOrder, "each client's marks are in the order in which it appended them");
}

/** The network splits in two; only the side with a majority answers. */
export async function splitNetwork(stage: Stage): Promise<void> {
  const { narrator, cluster, clerk } = stage;
  narrator.chapter("The network splits");
  const old = await waitForLeader(stage);
  const minority = [old.id, ...cluster.ids.filter((id) => id !== old.id).slice(0, 1)];
  const majority = cluster.ids.filter((id) => !minority.includes(id));
  await clerk.put("side", "before the split");
  cluster.isolate(minority);
  narrator.say(`Every link between ${minority.join(", ")} (with the leader) and ${majority.join(", ")} is cut.`);
  await using majorityClerk = cluster.clerk(majority);
  const start = performance.now();
  await majorityClerk.put("side", "written by the majority");
  narrator.claim(
    cluster.leader(majority) !== null,
    `${cluster.leader(majority)?.id ?? "no node"} leads the majority; its client is answered after ` +
      renderDuration(performance.now() - start),
  );
  await askMinority(narrator, cluster, minority);
  cluster.heal();
  const healedMs = await timeUntil(() => haveCaughtUp(cluster), timeoutMs);
  const leaders = cluster.statuses().filter((status) => status.role === "leader");
  narrator.claim(
    healedMs !== null && leaders.length === 1,
    `the links are restored: all nodes follow ${leaders[0]?.id ?? "no node"} and have caught up ${
      renderDuration(healedMs ?? timeoutMs)
    } later`,
  );
  await using minorityClerk = cluster.clerk(minority);
  narrator.claim(
    await minorityClerk.get("side") === "written by the majority",
    "every client reads what the majority wrote",
  );
}

/** Checks that the minority does not answer with an outdated value, unless the client asks for a stale read. */
async function askMinority(narrator: Narrator, cluster: DemoCluster, minority: readonly string[]): Promise<void> {
  await using clerk = cluster.clerk(minority);
  const outcome = await clerk.get("side", { signal: AbortSignal.timeout(600) }).catch((error: unknown) => error);
  narrator.claim(
    outcome instanceof ClerkError && outcome.code === "aborted",
    "a client of the minority gets no answer rather than an outdated one",
  );
  const stale = await clerk.get("side", { consistency: "stale", signal: AbortSignal.timeout(2000) });
  narrator.claim(
    stale === "before the split",
    `if that client asks for a stale read, it gets the outdated value: ${stale}`,
  );
}

/** Checks that all replicas have the same state. */
export async function compareReplicas({ narrator, cluster, clerk }: Stage): Promise<void> {
  narrator.chapter("Five equal replicas");
  await clerk.put("end", "of the demo");
  await timeUntil(() => haveCaughtUp(cluster), timeoutMs);
  const statuses = cluster.statuses();
  const table = renderTable(
    ["node", "role", ">term", ">lastApplied", ">keys", ">log", "hash of the data"],
    statuses.map((status) => [
      status.id,
      status.role,
      String(status.term),
      String(status.lastApplied),
      String(status.keys),
      renderBytes(status.logBytes),
      status.hash,
    ]),
    narrator.colors,
  );
  narrator.table(table);
  narrator.claim(
    statuses.length === cluster.ids.length && new Set(statuses.map((status) => status.hash)).size === 1,
    "every node has the same hash, despite all of the above",
  );
}

/** Returns whether all nodes run, follow one leader, and have applied and committed the same entries. */
function haveCaughtUp(cluster: DemoCluster): boolean {
  const statuses = cluster.statuses();
  const leader = cluster.leader();
  return leader !== null && statuses.length === cluster.ids.length &&
    statuses.every((status) => status.leader === leader.id && status.lastApplied === leader.commitIndex);
}

function perSecond(count: number, durationMs: number): string {
  return Math.round(count / (durationMs / 1000)).toLocaleString("en");
}
