import { assert, assertEquals, assertThrows } from "@std/assert";
import { Barrier } from "../../../../kv/client/locks/barrier.ts";
import type { Clerk } from "../../../../kv/client/clerk.ts";
import { ClerkError } from "../../../../kv/client/errors.ts";
import { assertCode } from "../../assert_code.ts";
import { FakeCluster } from "../../fake_cluster.ts";
import { seededRandom } from "../../../support/seeded_random.ts";

/** Runs a test with a cluster and `count` Clerks. Each Clerk has its own random seed. */
async function withClerks(
  count: number,
  body: (cluster: FakeCluster, clerks: Clerk[]) => Promise<void>,
): Promise<void> {
  await using cluster = await FakeCluster.start(1);
  const clerks = Array.from({ length: count }, (_, at) => cluster.clerk({ random: { next: seededRandom(at + 1) } }));
  await body(cluster, clerks);
  for (const clerk of clerks) await clerk.close();
}

Deno.test("Barrier: all participants start together and finish together, in every round", async () => {
  await withClerks(3, async (cluster, clerks) => {
    const rounds = 4;
    const phases: string[] = [];
    const run = async (clerk: Clerk, number: number): Promise<void> => {
      const barrier = new Barrier(clerk, "b", 3);
      for (let round = 0; round < rounds; round++) {
        phases.push(`${round} arrives`);
        await barrier.enter();
        phases.push(`${round} in`);
        await new Promise<void>((resolve) => cluster.clock.after(100 * number, resolve));
        phases.push(`${round} done`);
        await barrier.leave();
        phases.push(`${round} out`);
      }
    };
    await cluster.after(60_000, Promise.all(clerks.map(run)));
    for (let round = 0; round < rounds; round++) {
      const positions = (what: string): number[] =>
        phases.flatMap((phase, position) => phase === `${round} ${what}` ? position : []);
      const pairs = [["arrives", "in"], ["done", "out"]] as const;
      for (const [before, after] of pairs) {
        assertEquals([positions(before).length, positions(after).length], [3, 3]);
        assert(Math.max(...positions(before)) < Math.min(...positions(after)), `round ${round}: ${phases.join(", ")}`);
      }
    }
    assertEquals(await clerks[0]?.count(), 0, "no keys are left behind");
  });
});

Deno.test("Barrier: a participant that times out or is aborted no longer counts as entered, and the others keep waiting", async () => {
  await withClerks(2, async (cluster, [first, second]) => {
    assert(first !== undefined && second !== undefined);
    const impatient = new Barrier(first, "b", 2);
    await assertCode(cluster.after(2_000, impatient.enter({ timeoutMs: 1_000 })), "timeout");
    assertEquals(await first.count(), 0);
    const abort = new AbortController();
    const waiting = impatient.enter({ signal: abort.signal });
    await cluster.clock.advance(100);
    abort.abort();
    await assertCode(cluster.after(1_000, waiting), "aborted");
    const other = new Barrier(second, "b", 2).enter();
    await cluster.clock.advance(2_000);
    assertEquals(await first.count(), 1, "a single participant keeps waiting");
    await cluster.after(2_000, Promise.all([other, impatient.enter()]));
  });
});

Deno.test("Barrier: a participant that is late for a round waits for the next one", async () => {
  await withClerks(3, async (cluster, clerks) => {
    const [first, second, late] = clerks.map((clerk) => new Barrier(clerk, "b", 2));
    assert(first !== undefined && second !== undefined && late !== undefined);
    await cluster.after(2_000, Promise.all([first.enter(), second.enter()]));
    let isIn = false;
    const entering = late.enter().then(() => isIn = true);
    const leaving = first.leave();
    await cluster.clock.advance(2_000);
    await assertCode(first.enter(), "invalid");
    await cluster.after(2_000, Promise.all([leaving, second.leave()]));
    await cluster.clock.advance(2_000);
    assert(!isIn, "a single participant cannot start a round");
    await cluster.after(2_000, Promise.all([entering, first.enter()]));
    await cluster.after(2_000, Promise.all([late.leave(), first.leave()]));
  });
});

Deno.test("Barrier: participants wait for a dead participant until the barrier is cleared", async () => {
  await withClerks(2, async (cluster, [first, second]) => {
    assert(first !== undefined && second !== undefined);
    const [mine, theirs] = [new Barrier(first, "b", 2), new Barrier(second, "b", 2)];
    await cluster.after(2_000, Promise.all([mine.enter(), theirs.enter()]));
    await second.close();
    await assertCode(cluster.after(2_000, mine.leave({ timeoutMs: 1_000 })), "timeout");
    await mine.clear();
    assertEquals(await first.count(), 0);
    await assertCode(mine.leave(), "invalid");
  });
});

Deno.test("Barrier: invalid arguments are rejected, and so is a call to leave() before enter()", async () => {
  await withClerks(1, async (_cluster, [clerk]) => {
    assert(clerk !== undefined);
    assertThrows(() => new Barrier(clerk, "b", 0), ClerkError, "use a positive integer");
    await assertCode(new Barrier(clerk, "b", 1).leave(), "invalid");
    // The barrier's name is within the key size limit, but the key that the barrier builds from the name is too long.
    await assertCode(new Barrier(clerk, "x".repeat(4_090), 1).enter(), "invalid");
  });
});
