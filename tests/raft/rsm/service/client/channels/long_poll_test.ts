/**
 * Long-poll queries survive the loss of their node, and do not delay other calls.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import type { Clock } from "../../../../../../raft/common/ports/clock.ts";
import { CallError } from "../../../../../../raft/rsm/service/client/contracts/call_error.ts";
import type { Waiter, Waiting } from "../../../../../../raft/rsm/service/served_machine.ts";
import { Line, LineCluster } from "../../line_cluster.ts";
import { simulatedTests } from "../../../../../support/simulate.ts";
import { slow } from "../../../../../support/slow.ts";

/** A {@link Line} machine with long polls. A query is a word, and is answered once that word has been appended. */
class LongPollLine extends Line {
  readonly waiting: Waiting<string, string>;
  readonly held = new Set<Waiter<string>>();
  readonly #byWord = new Map<string, Waiter<string>[]>();

  constructor(clock: Clock) {
    super();
    this.waiting = {
      check: (word) => this.words.includes(word) ? this.query(word) : null,
      wait: (word, waiter) => {
        this.held.add(waiter);
        this.#byWord.set(word, [...this.#byWord.get(word) ?? [], waiter]);
        clock.after(waiter.waitMs, () => this.#answer(waiter, "0"));
        return true;
      },
      close: () => {
        for (const waiter of this.held) this.#answer(waiter, null);
      },
    };
  }

  override apply(word: string): string {
    const result = super.apply(word);
    for (const waiter of this.#byWord.get(word) ?? []) this.#answer(waiter, this.query(word));
    return result;
  }

  #answer(waiter: Waiter<string>, answer: string | null): void {
    if (this.held.delete(waiter)) waiter.answer(answer);
  }
}

/** Runs a test with three nodes and a client that connects to the first node. */
const test = simulatedTests({
  limitMs: 300_000,
  start: (simulation) => new LineCluster(simulation, {}, ({ clock }) => new LongPollLine(clock)),
  prepare: (cluster) => cluster.startAll(),
  around: (cluster, body) => body(cluster.client("client", { random: { next: () => 0 } }), cluster),
});

test(
  "long poll: is answered once the answer is available, even if every node restarts in the meantime",
  async (client, cluster) => {
    const { simulation } = cluster;
    await client.execute("first");
    assertEquals(await client.wait("first", { waitMs: 30_000 }), "1");
    const waits = Promise.all(["a", "b"].map((word) => client.wait(word, { waitMs: 30_000 })));
    for (const id of cluster.ids) {
      await simulation.sleep(500);
      cluster.kill(id);
      await simulation.sleep(500);
      await cluster.start(id);
    }
    await simulation.sleep(1_000);
    await Promise.all(["a", "b"].map((word) => client.execute(word)));
    assertEquals(await waits, ["1", "1"]);
    assertEquals(await client.wait("nothing", { waitMs: 1_000 }), "0");
  },
);

test(
  "long poll: if its node goes silent, it is retried on another node soon after waitMs has passed",
  async (client, { simulation, machines }) => {
    await client.execute("first");
    const wait = client.wait("a", { waitMs: 5_000 });
    await simulation.sleep(200);
    const holder = [...machines.keys()].find((id) => (machines.get(id)?.held.size ?? 0) > 0) ?? "";
    simulation.process(holder).pause();
    const pausedMs = simulation.nowMs;
    await client.execute("a");
    assertEquals(await wait, "1");
    const tookMs = simulation.nowMs - pausedMs;
    assert(tookMs < 8_000, `${tookMs} ms`);
  },
);

slow(test)(
  "long poll: calls are not delayed while thousands of queries are waiting",
  async (client, { simulation, machines }) => {
    await client.execute("first");
    const waits = Promise.all(Array.from({ length: 5_000 }, () => client.wait("a", { waitMs: 30_000 })));
    await simulation.sleep(1_000);
    assertEquals([...machines.values()].reduce((sum, { held }) => sum + held.size, 0), 5_000);
    const startedMs = simulation.nowMs;
    await client.execute("b");
    assert(simulation.nowMs - startedMs < 100);
    await client.execute("a");
    assertEquals(new Set(await waits), new Set(["1"]));
  },
);

test("long poll: fails when it is aborted or its client is closed", async (client, { simulation }) => {
  const aborter = new AbortController();
  const waits = [client.wait("a", { waitMs: 30_000, signal: aborter.signal }), client.wait("a", { waitMs: 30_000 })];
  const reasons = waits.map((wait) => assertRejects(() => wait, CallError).then(({ reason }) => reason));
  await simulation.sleep(500);
  aborter.abort();
  assertEquals(await reasons[0], "aborted");
  await client[Symbol.asyncDispose]();
  assertEquals(await reasons[1], "closed");
  assertEquals((await assertRejects(() => client.wait("a", { waitMs: 0 }), CallError)).reason, "closed");
});

slow(test)(
  "long poll: full nodes are each tried once, and it fails only if no reachable node holds it",
  async (client, cluster) => {
    await client.execute("first");
    const refusals: string[] = [];
    const fill = (id: string) => cluster.machines.get(id)!.waiting.wait = () => (refusals.push(id), false);
    const [free = "", ...full] = cluster.ids.toSorted((a, b) => +(a === cluster.leader()) - +(b === cluster.leader()));
    full.forEach(fill);
    assertEquals(await client.wait("nothing", { waitMs: 8_000 }), "0");
    fill(free);
    refusals.length = 0;
    const refused = () => assertRejects(() => client.wait("nothing", { waitMs: 8_000 }), CallError, "too many queries");
    await refused();
    assertEquals(refusals.toSorted(), cluster.ids);
    cluster.kill(free);
    await refused();
  },
);
