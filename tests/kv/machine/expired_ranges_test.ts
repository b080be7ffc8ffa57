/** Ranges among a mass of expired keys, on a node whose log does not advance; see `kv/machine/preflight.ts`. */
import type { KvTypes } from "../../../kv/protocol.ts";
import { assert, assertEquals } from "@std/assert";
import type { KvMachine } from "../../../kv/machine/machine.ts";
import type { KvAnswer } from "../../../kv/operations/answers.ts";
import type { Operation } from "../../../kv/operations/mod.ts";
import type { RangeQuery } from "../../../kv/operations/pages.ts";
import type { KvQuery } from "../../../kv/operations/queries.ts";
import type { Outcome } from "../../../kv/state/store.ts";
import { flushMarker } from "../../../raft/common/encoding/snapshot_frames.ts";
import { workDone } from "../../../raft/common/hooks/work.ts";
import { realClock } from "../../../raft/common/ports/clock.ts";
import { withPreflight } from "../../../raft/rsm/service/server/preflight.ts";
import type { Served } from "../../../raft/rsm/service/server/requests.ts";
import { Sessions } from "../../../raft/rsm/service/server/sessions.ts";
import { contextWith } from "../../raft/node/support/context.ts";
import { slow } from "../../support/slow.ts";
import { Replica } from "../replica.ts";

const rangeOf = (prefix: string): RangeQuery => ({
  kind: "range",
  prefix,
  from: "",
  to: null,
  cursor: null,
  limit: 1,
  reverse: false,
  keysOnly: true,
});

const txnOf = (...then: RangeQuery[]): Operation => ({
  kind: "txn",
  comparisons: [],
  then,
  else: [],
  hasFallback: false,
});

function summaryOf(answer: KvAnswer): unknown {
  if (!("kind" in answer)) return answer;
  return answer.kind === "range" ? answer.entries.map(({ key }) => key).join() : answer;
}

/** Answers one request, and checks its work. `meanwhile` runs while the request waits for its turn. */
function reply(machine: KvMachine, queries: KvQuery[], consistency: "stale" | "lease", meanwhile = () => {}): unknown {
  const served: Partial<Served<KvTypes>> = {
    machine,
    read(queries, _consistency, callback) {
      meanwhile();
      callback({ kind: "done", answer: new Sessions(machine).query(queries) });
    },
  };
  const node = { readableState: contextWith({}).raft, isClockChecked: true, isDiskFull: false };
  const before = workDone();
  let result: unknown;
  withPreflight<Operation, Outcome, KvQuery, KvAnswer>(served as never, node)(queries, consistency, (outcome) => {
    assert(outcome.kind === "done");
    result = "kind" in outcome.answer ? outcome.answer.kind : outcome.answer.map(summaryOf);
  });
  assert(workDone() - before < 8_000, `${workDone() - before} units of work`);
  return result;
}

slow.test("expired ranges: a stale read skips any number of keys with little work, and other calls wait", () => {
  const replica = new Replica();
  const { machine } = replica;
  const put = (key: string, ttlMs: number): void => void replica.run({ kind: "putWithTtl", key, value: "", ttlMs });
  for (let at = 100_000; at < 152_000; at++) put(`a${at}`, 10);
  for (const key of ["a8", "a9", "b"]) put(key, 1_000);
  const all = rangeOf("a");
  const tenThousand = rangeOf("a10");
  const batch = new Array<RangeQuery>(32).fill(tenThousand);
  assertEquals(reply(machine, batch, "stale"), batch.map(() => "a100000"));

  // The keys have expired by the clock, but not by the log.
  replica.nowMs += 10;
  machine.clock = { ...realClock, wallMs: () => replica.nowMs };
  assertEquals(reply(machine, batch, "stale"), ["", "", "", "", ""]);
  assertEquals(reply(machine, [all, all], "stale"), ["a8"]);
  const count = { kind: "count", prefix: "a", from: "", to: null } as const;
  assertEquals(reply(machine, [count], "stale"), [{ kind: "count", count: 2 }]);
  const txns = [txnOf(all), txnOf(...batch), txnOf(tenThousand)];
  assertEquals(txns.map((txn) => machine.preflight.isTooCostly(txn)), [true, false, false]);
  assertEquals(machine.preflight.costOf(txnOf(tenThousand)), 10_001);

  // The log catches up while a read waits.
  assertEquals(reply(machine, [all], "lease", () => put("b", 1_000)), ["a8"]);
  assertEquals(reply(machine, [all], "lease"), "unavailable");
  assertEquals(reply(machine, batch, "lease"), ["", "", "", "", ""]);
  assertEquals(reply(machine, [rangeOf("b"), all], "stale"), ["b"]);
  assertEquals(reply(machine, [all, all], "stale"), ["a8"]);
  assertEquals(reply(machine, [{ ...all, reverse: true }], "stale"), ["a9"]);
  assertEquals(reply(machine, [{ ...all, to: "a8", reverse: true }], "stale"), [""]);
  assertEquals(reply(machine, [count], "stale"), [{ kind: "count", count: 2 }]);
  assertEquals([...machine.excerpt(all) ?? []].filter((slice) => slice === flushMarker).length, 5);

  for (let left = 4; left > 0; left--) replica.expireAfter(0, 500);
  assertEquals(reply(machine, [all], "lease"), ["a8"]);
  assertEquals(reply(machine, [count], "stale"), [{ kind: "count", count: 2 }]);
});

slow.test("expired ranges: a few expired keys hold up no transaction, however many of its ranges overlap", () => {
  const replica = new Replica();
  const { machine } = replica;
  const putMany = (prefix: string, ttlMs: number): void => {
    for (let at = 0; at < 1_000; at++) replica.run({ kind: "putWithTtl", key: prefix + at, value: "", ttlMs });
  };
  const queues = Array.from({ length: 51 }, (_, at) => rangeOf(`queue/${100 + at}`));
  for (const { prefix } of queues) putMany(prefix, 1_000);
  putMany("session/", 10);
  machine.clock = { ...realClock, wallMs: () => replica.nowMs + 10 };
  const nested = queues.map(({ prefix }) => ({ ...rangeOf(""), from: prefix }));
  const txns = [txnOf(...queues), txnOf(...nested), txnOf(...queues.map(() => rangeOf("session/")))];
  assertEquals(txns.map((txn) => machine.preflight.isTooCostly(txn)), [false, false, false]);
});
