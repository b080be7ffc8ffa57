/** What a machine says about keys that have expired by its clock, but not yet by its log. */
import { assertEquals } from "@std/assert";
import { KvMachine } from "../../../kv/machine/machine.ts";
import type { KvQuery } from "../../../kv/operations/queries.ts";
import { ManualClock } from "../../support/manual_clock.ts";

function withExpiringKey() {
  const clock = new ManualClock();
  const machine = new KvMachine({ clock });
  let sequence = 0;
  const put = (key: string, ttlMs: number) =>
    machine.apply(
      { kind: "putWithTtl", key, value: "v", ttlMs },
      { sequence: ++sequence, clusterTimeMs: clock.wallMs() },
    );
  put("brief", 100);
  put("lasting", 60_000);
  return { clock, machine, preflight: machine.preflight!, put };
}

function queriesOf(key: string): KvQuery[] {
  const selection = { prefix: key, from: "", to: null };
  const page = { cursor: null, limit: 9, reverse: false, keysOnly: false, maxBytes: 1_000 };
  return [{ kind: "get", key }, { kind: "count", ...selection }, { kind: "range", ...selection, ...page }];
}

Deno.test("preflight: only answers with an overdue key are outdated, until the log catches up", () => {
  const { clock, machine, preflight, put } = withExpiringKey();
  clock.advanceNow(99);
  assertEquals(preflight.overdueAtMs(), null);
  clock.advanceNow(51);
  const atMs = clock.wallMs();
  const outdated = (key: string) => queriesOf(key).filter((one) => preflight.isOutdated(one, machine.query(one), atMs));
  assertEquals([preflight.overdueAtMs(), outdated("brief"), outdated("lasting")], [atMs, queriesOf("brief"), []]);
  assertEquals([preflight.isStalledFor(50), preflight.isStalledFor(51)], [true, false]);
  assertEquals(
    queriesOf("brief").map((query) => preflight.answerAt(query, atMs)),
    queriesOf("absent").map((query) => machine.query(query)),
  );

  let retries = 0;
  preflight.awaitLog(atMs, () => retries++);
  clock.advanceNow(20);
  assertEquals(retries, 0);
  put("other", 60_000);
  clock.advanceNow(20);
  assertEquals([retries, preflight.overdueAtMs(), outdated("brief")], [1, null, []]);
});

Deno.test("preflight: a listing is outdated once all keys of one of its folders are overdue", () => {
  const { clock, machine, preflight, put } = withExpiringKey();
  put("in/gone/1", 200);
  put("in/mixed/1", 100);
  put("in/mixed/2", 60_000);
  const list = { kind: "list", prefix: "in/", separator: "/", cursor: null, limit: 9, keysOnly: true } as const;
  const outdated = [100, 100].map((ms) => {
    clock.advanceNow(ms);
    return preflight.isOutdated(list, machine.query(list), clock.wallMs());
  });
  assertEquals(outdated, [false, true]);
});
