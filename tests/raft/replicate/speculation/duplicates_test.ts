/**
 * Tests log entries in which a leader has included the same command twice. Since cluster version 7, such an entry is
 * rejected. Before that version it is tolerated.
 */
import { assert, assertEquals, assertThrows } from "@std/assert";
import { ShapeError } from "../../../../raft/common/encoding/fields.ts";
import { endFrame } from "../../../../raft/common/encoding/snapshot_frames.ts";
import { type ExecutedBatch, findDuplicate } from "../../../../raft/replicate/speculation/changes_entry.ts";
import { headFrame, sessionFrames } from "../../../../raft/rsm/service/session_snapshot.ts";
import { SpeculativeSessions } from "../../../../raft/replicate/speculation/speculative_sessions.ts";
import { TokenTable } from "../../../../raft/rsm/service/tokens.ts";
import { SeededRandom } from "../../../../raft/testing/mod.ts";
import { Line, protocol } from "../../rsm/service/line_cluster.ts";
import { slow } from "../../../support/slow.ts";

const nowMs = 1_700_000_000_000;

function ran(session: number, firstSerial: number, ...results: (string | null)[]): ExecutedBatch<string> {
  return { session, firstSerial, lowestSerial: 1, endSerial: firstSerial + results.length, results };
}

function newSessions() {
  const events: string[] = [];
  const sessions = new SpeculativeSessions(new Line());
  sessions.emit = (_event, message) => events.push(message);
  return { sessions, events };
}

function restored(slices: Iterable<Uint8Array>) {
  const found = newSessions();
  const restoring = found.sessions.restoring();
  for (const slice of slices) restoring.push(slice);
  restoring.end();
  return found;
}

/** Opens session 1, then encodes, decodes and applies an entry that contains the given batches. */
function applied(rejectsDuplicates: boolean, ...batches: ExecutedBatch<string>[]) {
  const { sessions, events } = newSessions();
  const { commandCodec } = sessions;
  const entry = { kind: "changes", id: 8, after: 7, changes: new Uint8Array(), batches, rejectsDuplicates } as const;
  const results = ([{ kind: "open" }, { kind: "begin", id: 7 }, entry] as const).map((command) =>
    sessions.apply(commandCodec.decode(commandCodec.encode(command)), { clusterTimeMs: nowMs })
  );
  return { sessions, events, result: results.at(-1) };
}

Deno.test("duplicates: a duplicate is a serial number with two results in the same session", () => {
  assertEquals(findDuplicate([ran(1, 1, "a", "b"), ran(2, 1, "c"), ran(1, 3, "d"), ran(1, 2, "e")]), {
    session: 1,
    serial: 2,
  });
  assertEquals(findDuplicate([ran(1, 1, "a"), ran(1, 2, "b"), ran(1, 2, "c")]), { session: 1, serial: 2 });
  assertEquals(findDuplicate([ran(1, 1, "a", null), ran(1, 1, null, "b"), ran(1, 3, "c"), ran(2, 1, "d")]), null);
  assertEquals(findDuplicate([ran(0, 0, "a"), ran(0, 0, "b")]), null);
});

Deno.test("duplicates: an entry with a duplicate has no effect", () => {
  const { sessions, events, result } = applied(true, ran(1, 1, "a", "b"), ran(1, 2, "c"));
  assertEquals([result, events], [{ kind: "changes", results: null }, []]);
  assertEquals([sessions.sequence, sessions.known.peek(1)?.results()], [1, []]);
});

Deno.test("duplicates: before version 7, an entry with a duplicate takes effect and is reported, and one result is kept", () => {
  for (const [serial, kept] of [[1, ["a", "b"]], [2, ["a", "c"]]] as const) {
    const { sessions, events, result } = applied(false, ran(1, 1, "a", "b"), ran(1, serial, "c"));
    assertEquals(result, { kind: "changes", results: [["a", "b"], ["c"]] });
    assert(events.length === 1 && events[0]!.includes(`call ${serial} of session 1 was executed twice`));
    const copy = restored(sessions.slices());
    assertEquals([copy.sessions.known.peek(1)?.results(), copy.events], [[[1, kept[0]], [2, kept[1]]], []]);
  }
});

/**
 * Returns a snapshot of `count` sessions, in the format that release 0.1.0-late wrote. For each session, `numbers`
 * holds the id, the time of the last activity, the lowest serial number, the number of results, and then the serial
 * number of each result.
 */
function snapshotOf(count: number, numbers: number[], results: string[], lastId = 7): Uint8Array[] {
  return [
    headFrame({ sequence: 1000, clusterTimeMs: nowMs, count, tokens: new TokenTable(), lastId }),
    ...sessionFrames({ numbers: Float64Array.from(numbers), results }, protocol.result),
    endFrame,
    ...new Line().snapshot(),
  ];
}

Deno.test("duplicates: a snapshot that lists a serial number twice is repaired, but only if it was taken after a speculative entry", () => {
  const [numbers, results] = [[5, nowMs, 1, 3, 1, 1, 2], ["second", "first", "next"]];
  const { sessions, events } = restored(snapshotOf(1, numbers, results));
  assertEquals(sessions.known.peek(5)?.results(), [[1, "first"], [2, "next"]]);
  assertEquals(events.length, 1);
  assertThrows(() => restored(snapshotOf(1, numbers, results, 0)), ShapeError, "out of order");
  assertThrows(() => restored(snapshotOf(1, [5, nowMs, 1, 2, 2, 1], ["b", "a"])), ShapeError, "out of order");
});

slow.test("duplicates: repairing a snapshot with misaligned fields keeps the serial number of every executed command, and never keeps a wrong result", () => {
  let opened = 0;
  for (let seed = 1; seed <= 300; seed++) {
    const random = new SeededRandom(seed);
    const table = Array.from({ length: 1 + random.integer(4) }, (_, at) => {
      const lowest = 1 + random.integer(8);
      return { id: 1 + 3 * at, lowest, serials: Array.from({ length: random.integer(4) }, (_, step) => lowest + step) };
    });
    const { id: damaged } = random.pick(table);
    const numbers = table.flatMap((
      { id, lowest, serials },
    ) => [id, nowMs - 100 + id, lowest, serials.length + Number(id === damaged), ...serials]);
    numbers.push(0);
    // The damaged session's result count is one too high, so the snapshot writer misreads the later fields. If the
    // writer takes a timestamp for a count, it never finishes. No such snapshot can exist, so skip those cases.
    let at = 0;
    while (at < numbers.length) at += 4 + (numbers[at + 3] ?? 0);
    if (at > 1000) continue;
    const results = table.flatMap(({ id, serials }) => serials.map((serial) => `${id}/${serial}`));
    const { sessions, events } = restored(snapshotOf(table.length, numbers, results));
    opened++;
    assert(events.length === 1 && events[0]!.includes(`session ${damaged} `), `seed ${seed}: ${events}`);
    for (const { id, serials } of table) {
      const kept = sessions.known.peek(id)?.results() ?? [];
      assertEquals(kept.map(([serial]) => serial), serials, `seed ${seed}`);
      for (const [serial, result] of kept) assert(result === null || result === `${id}/${serial}`, `seed ${seed}`);
    }
  }
  assert(opened > 150);
});
