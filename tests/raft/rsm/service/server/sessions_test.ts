/** Exactly-once execution: which commands run, which results are kept, and how sessions are stored in a snapshot. */
import { assert, assertEquals, assertRejects, assertThrows } from "@std/assert";
import { CborError, type CborValue, encodeCbor } from "../../../../../raft/common/encoding/cbor.ts";
import { CborWriter } from "../../../../../raft/common/encoding/cbor_writer.ts";
import type { Shape } from "../../../../../raft/common/encoding/shape.ts";
import { ShapeError } from "../../../../../raft/common/encoding/fields.ts";
import { endFrame, frameOf } from "../../../../../raft/common/encoding/snapshot_frames.ts";
import type { CommandContext, Protocol } from "../../../../../raft/rsm/service/served_machine.ts";
import type { SessionCommand, SessionResult } from "../../../../../raft/rsm/service/protocol.ts";
import { maxOutstanding, type SessionOptions } from "../../../../../raft/rsm/service/session_table.ts";
import { skippedNumbers } from "../../../../../raft/rsm/service/sequence.ts";
import { Sessions } from "../../../../../raft/rsm/service/server/sessions.ts";
import { SeededRandom } from "../../../../../raft/testing/seeded_random.ts";
import { mutate } from "../../../common/encoding/random_values.ts";
import { Line, protocol } from "../line_cluster.ts";
import { slow } from "../../../../support/slow.ts";

type Command = SessionCommand<string>;
type Machine = Sessions<string, string, string, string>;

function newMachine(options?: SessionOptions): Machine {
  return new Sessions(new Line(), options);
}

const open = { kind: "open" } as const;

function batch(session: number, firstSerial: number, lowestSerial: number, ...commands: (string | null)[]): Command {
  return { kind: "batch", session, firstSerial, lowestSerial, commands };
}

const at = (clusterTimeMs: number): { readonly clusterTimeMs: number } => ({ clusterTimeMs });
const results = (...all: (string | null)[]): SessionResult<string> => ({ kind: "results", results: all });
const expired: SessionResult<string> = { kind: "expired" };

function wordsOf(machine: Machine): string {
  return (machine.inner as Line).words.join(" ");
}

function bytesOf(machine: Machine): Uint8Array {
  return joined([...machine.slices()]);
}

function joined(slices: readonly Uint8Array[]): Uint8Array {
  const bytes = new Uint8Array(slices.reduce((sum, { length }) => sum + length, 0));
  let end = 0;
  for (const slice of slices) {
    bytes.set(slice, end);
    end += slice.length;
  }
  return bytes;
}

function restored(bytes: Uint8Array, cut = () => 1000, options?: SessionOptions): Machine {
  const machine = newMachine(options);
  const restoring = machine.restoring();
  for (let from = 0; from < bytes.length;) {
    const chunk = bytes.slice(from, from + cut());
    from += chunk.length;
    restoring.push(chunk);
    chunk.fill(0xff);
  }
  restoring.end();
  return machine;
}

Deno.test("Sessions: a command runs once, whatever batch it is in", () => {
  const machine = newMachine();
  assertEquals(machine.apply(open, at(0)), { kind: "opened", session: 1 });
  assertEquals(machine.apply(batch(1, 1, 1, "a", "b", "c"), at(0)), results("1", "2", "3"));
  assertEquals(machine.apply(batch(1, 2, 1, "b", "c", "d"), at(0)), results("2", "3", "4"));
  assertEquals(machine.apply(batch(1, 2, 2, "b"), at(0)), results("2"));
  assertEquals(machine.apply(batch(1, 1, 1, "a", "b"), at(0)), results(null, "2"), "the first result was dropped");
  assertEquals(wordsOf(machine), "a b c d");
  assertEquals(machine.apply(batch(7, 1, 1, "x"), at(0)), expired, "the session was never opened");
  assertEquals([wordsOf(machine), machine.size, machine.sequence], ["a b c d", 1, 5]);
});

Deno.test("Sessions: a recovery may lose commands, and their sequence numbers are not reused", () => {
  const [original, survivor] = [newMachine(), newMachine()];
  for (const machine of [original, survivor]) machine.apply(open, at(0));
  assertEquals(original.apply(open, at(0)), { kind: "opened", session: 2 });
  survivor.recovered();
  assertEquals(survivor.apply(batch(2, 1, 1, "x"), at(0)), expired, "this session was opened by a lost command");
  assertEquals(survivor.apply(open, at(0)), { kind: "opened", session: 1 + skippedNumbers + 1 });
  assertEquals(survivor.apply(batch(1, 1, 1, "a"), at(0)), results("1"), "an earlier session still works");
});

Deno.test("Sessions: from version 10 on, years of daily recoveries do not exhaust the sequence numbers", () => {
  const dayMs = 86_400_000;
  const fits = [9, 10].map((clusterVersion) => {
    const machine = newMachine();
    machine.usesVersion(clusterVersion);
    for (let day = 20_000; day < 22_000; day++) {
      const before = machine.sequence;
      machine.recovered(day * dayMs, day * dayMs + 1_000);
      assertEquals(machine.sequence >= before + 64 * dayMs, true, `day ${day}`);
    }
    return machine.sequence < 2 ** 48;
  });
  assertEquals(fits, [false, true]);
});

Deno.test("Sessions: an abandoned command is skipped, even on a retry", () => {
  const machine = newMachine();
  machine.apply(open, at(0));
  for (const _ of [1, 2]) {
    assertEquals(machine.apply(batch(1, 1, 1, "a", null, "c"), at(0)), results("1", null, "2"));
  }
  assertEquals(wordsOf(machine), "a c");
});

Deno.test("Sessions: without a session a command runs each time it arrives", () => {
  const machine = newMachine();
  for (const count of ["1", "2"]) {
    assertEquals(machine.apply({ kind: "plain", commands: ["a"] }, at(0)), results(count));
  }
  assertEquals([machine.size, machine.sequence], [0, 2]);
});

Deno.test("Sessions: a batch whose serial numbers are too high is rejected as a whole, which bounds the stored results", () => {
  const machine = newMachine();
  machine.apply(open, at(0));
  assertEquals(machine.apply(batch(1, maxOutstanding, 1, "a", "b"), at(0)), expired);
  assertEquals(machine.apply(batch(1, maxOutstanding, 1, "a"), at(0)), results("1"));
  assertEquals(machine.apply(batch(1, maxOutstanding + 1, 2, "b"), at(0)), results("2"));
  assertEquals(wordsOf(machine), "a b");
});

Deno.test("Sessions: idle sessions expire according to cluster time, and cluster time never decreases", () => {
  const times: number[] = [];
  const line = new Line();
  const inner = Object.assign(line, {
    apply: (word: string, { clusterTimeMs }: CommandContext) => {
      times.push(clusterTimeMs);
      return String(line.words.push(word));
    },
  });
  const machine = new Sessions(inner, { idleMs: 1000 });
  machine.apply(open, at(5000));
  assertEquals(machine.apply(batch(1, 1, 1, "a"), at(6000)), results("1"));
  assertEquals(machine.apply(batch(1, 2, 1, "b"), at(3000)), results("2"), "a group whose clock is behind takes over");
  assertEquals(machine.apply(batch(1, 2, 1, "b"), at(7000)), results("2"));
  assertEquals(machine.apply(batch(1, 2, 1, "b"), at(8001)), expired);
  assertEquals([times, machine.size], [[6000, 6000], 0]);
});

Deno.test("Sessions: once large answers have filled the reply, the remaining queries are not executed", () => {
  const asked: string[] = [];
  const answer: Shape<string> = { ...protocol.answer, bytesOf: (text) => text.length };
  const inner = Object.assign(new Line(), {
    protocol: { ...protocol, answer },
    query: (word: string) => {
      asked.push(word);
      return "x".repeat(400 * 1024);
    },
  });
  assertEquals(new Sessions(inner).query(["a", "b", "c", "d", "e"]).length, 3);
  assertEquals(asked, ["a", "b", "c"]);
  assertEquals(newMachine().query(["a", "b", "c", "d", "e"]).length, 5);
});

Deno.test("Sessions: digest() returns the inner machine's digest, if there is one", () => {
  assertEquals(newMachine().digest, undefined);
  assertEquals(new Sessions(Object.assign(new Line(), { digest: () => 7 })).digest?.(), 7);
  const machine = newMachine();
  const digests = [expired, results(), results("1"), results("1", "2"), results("2", "1"), results(null)]
    .map((result) => machine.digestOfResult(result));
  assertEquals(new Set(digests).size, digests.length);
});

/** Returns a random command from one of a few clients. Some of the commands are retries. */
function randomCommand(random: SeededRandom, index: number): Command {
  if (index <= 3 || random.chance(0.02)) return open;
  if (random.chance(0.05)) return { kind: "plain", commands: [`p${index}`] };
  const lowest = 1 + Math.floor(index / 30);
  const commands = Array.from({ length: 1 + random.integer(3) }, (_, n) => random.chance(0.1) ? null : `${index}.${n}`);
  return batch(1 + random.integer(3), lowest + random.integer(40), lowest, ...commands);
}

Deno.test("Sessions: a restored machine has the same snapshot and behaviour as the original, however the snapshot was split into chunks", () => {
  for (let seed = 1; seed <= 12; seed++) {
    const random = new SeededRandom(seed);
    const original = newMachine();
    for (let index = 1; index <= 400; index++) original.apply(randomCommand(random, index), at(index));
    const bytes = bytesOf(original);
    const copy = restored(bytes, () => seed === 1 ? 1 : 1 + random.integer(5000));
    assertEquals(bytesOf(copy).toHex(), bytes.toHex(), `seed ${seed}`);
    assertEquals([copy.sequence, copy.size], [original.sequence, original.size]);
    for (let index = 401; index <= 600; index++) {
      const command = randomCommand(random, index);
      assertEquals(copy.apply(command, at(index)), original.apply(command, at(index)));
    }
    assertEquals(bytesOf(copy).toHex(), bytesOf(original).toHex(), `seed ${seed}`);
  }
});

Deno.test("Sessions: a snapshot does not contain later commands", () => {
  const machine = newMachine();
  machine.apply(open, at(0));
  machine.apply(batch(1, 1, 1, "a", "b"), at(0));
  const expected = bytesOf(machine);
  const slices = machine.slices();
  machine.apply(batch(1, 3, 2, "c"), at(9));
  machine.apply(open, at(9));
  assertEquals(joined([...slices]).toHex(), expected.toHex());
});

slow.test("Sessions: a snapshot can hold many sessions, and results up to the highest allowed serial number", () => {
  const machine = newMachine();
  for (let id = 1; id <= 20_000; id++) machine.apply(open, at(0));
  for (const first of [1, 1025, 4097, maxOutstanding - 1023]) {
    machine.apply(batch(7, first, 1, ...Array.from({ length: 1024 }, () => "a")), at(0));
  }
  const bytes = bytesOf(machine);
  assertEquals(bytesOf(restored(bytes, () => 100_000)).toHex(), bytes.toHex());
});

/** A machine with large strings as results. */
function largeMachine(length: number): Machine {
  const result: Shape<string> = { ...protocol.result, bytesOf: (text) => text.length };
  const large: Protocol<string, string, string, string> = { ...protocol, result };
  return new Sessions(Object.assign(new Line(), { protocol: large, apply: () => "x".repeat(length) }));
}

slow.test("Sessions: a snapshot with large results is written in slices of bounded size", () => {
  for (const [sessions, each] of [[30, 1], [2, 40]] as const) {
    const machine = largeMachine(1024 * 1024);
    for (let id = 1; id <= sessions; id++) machine.apply(open, at(0));
    for (let id = 1; id <= sessions; id++) {
      machine.apply(batch(id, 1, 1, ...Array.from({ length: each }, () => "a")), at(0));
    }
    const copy = largeMachine(1);
    const restoring = copy.restoring();
    for (const slice of machine.slices()) {
      assert(slice.length < 3 * 1024 * 1024, `a slice of ${slice.length} bytes`);
      restoring.push(slice);
    }
    restoring.end();
    const repeated = copy.apply(batch(1, 1, 1, "a"), at(0));
    assertEquals(repeated.kind === "results" && repeated.results[0]?.length, 1024 * 1024);
  }
});

Deno.test("Sessions: an incomplete or invalid snapshot changes nothing", async () => {
  const machine = newMachine();
  machine.apply(open, at(0));
  machine.apply(batch(1, 1, 1, "a", "b"), at(0));
  const before = bytesOf(machine);
  const [head, sessions, end, inner] = [...machine.slices()];
  assert(head && sessions && end && inner);
  const load = (...slices: Uint8Array[]): void => {
    const restoring = machine.restoring();
    for (const slice of slices) restoring.push(slice);
    restoring.end();
  };
  const invalidValues = [[], [head], [head, sessions], [head, end, inner], [head, sessions, sessions, end, inner]];
  for (const invalid of [...invalidValues, [sessions, end, inner], [encodeCbor("a")]]) {
    assertThrows(() => load(...invalid), ShapeError);
  }
  const other = Uint8Array.fromHex(head.toHex().replace("7365737369", "7365737300"));
  assertThrows(
    () => load(other, sessions, end, inner),
    ShapeError,
    "this is not a snapshot of a served machine, or it is from an",
  );
  const chunks = ReadableStream.from([head, sessions]);
  await assertRejects(() => machine.restore(chunks), ShapeError, "the snapshot lacks sessions");
  assertEquals(bytesOf(machine).toHex(), before.toHex());
});

Deno.test("Sessions: a snapshot with values that the writer never produces is rejected", () => {
  const writer = new CborWriter();
  const result = encodeCbor("1");
  const load = (count: number, ...fields: CborValue[]): void => {
    const [head, sessions] = [["balsa-sessions", 1, 9, 50, count], fields].map((item) =>
      frameOf(writer, () => writer.value(item))
    );
    restored(joined([head ?? endFrame, sessions ?? endFrame, endFrame, encodeCbor([])]));
  };
  load(2, 3, 40, 1, 2, 1, result, 7, result, 5, 50, 2, 0);
  const invalidValues: readonly CborValue[][] = [
    [3, 40, 1, 0, 5, 50],
    [3, 40, 1, 0, 5, 50, 1, 1],
    [3, 40, 1, 0, 5, 50, 1, 1, 1],
    [3, 40, 1, 1, 1, 7],
    [0, 40, 1, 0],
    [3, -1, 1, 0],
    [3, 40, 0, 0],
    [3, 40, 1, -1],
    [3, 40, 1, 1, 0, result],
    ["3", 40, 1, 0],
  ];
  for (const invalid of invalidValues) assertThrows(() => load(1, ...invalid), ShapeError, "", JSON.stringify(invalid));
  assertThrows(() => load(1, 3, 40, 1, 1, 1, Uint8Array.of(...result, 0)), CborError, "1 bytes after the item");
});

slow.test("Sessions: a corrupted snapshot is either rejected or restores a valid state", () => {
  const random = new SeededRandom("damage");
  const machine = newMachine();
  for (let index = 1; index <= 60; index++) machine.apply(randomCommand(random, index), at(index));
  const bytes = bytesOf(machine);
  let accepted = 0;
  for (let round = 0; round < 3_000; round++) {
    const damaged = mutate(random, bytes);
    let copy: Machine;
    try {
      copy = restored(damaged);
    } catch (error) {
      assert(error instanceof Error && /^(?:Shape|Cbor)Error$/.test(error.name), String(error));
      continue;
    }
    accepted++;
    assertEquals(restored(bytesOf(copy)).sequence, copy.sequence);
  }
  assert(accepted > 100 && accepted < 2_900, `${accepted} were accepted`);
});
