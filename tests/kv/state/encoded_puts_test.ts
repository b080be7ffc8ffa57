/** Text that stays in UTF-8 from its command to the store must behave as a string does. */
import { assert, assertEquals, assertThrows } from "@std/assert";
import { maxValueBytes } from "../../../kv/limits.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { type Operation, operations } from "../../../kv/operations/mod.ts";
import { CorruptStateError } from "../../../kv/state/corruption.ts";
import { sharesBuffer } from "../../../kv/state/new_entry.ts";
import { CborError } from "../../../raft/common/encoding/cbor.ts";
import { CborReader } from "../../../raft/common/encoding/cbor_reader.ts";
import { Utf8Text } from "../../../raft/common/encoding/utf8_text.ts";
import { SeededRandom } from "../../../raft/testing/seeded_random.ts";
import { received } from "../../support/operations.ts";
import { scripts, textOfBytes } from "../../support/scripts.ts";
import { slow } from "../../support/slow.ts";
import { setThresholds } from "../../support/thresholds.ts";

const putOf = (value: string): Operation => ({ kind: "put", key: "k", value });

Deno.test("encoded puts: only text of at least 200 bytes stays encoded, and is written back unchanged", () => {
  const puts = [199, 200, maxValueBytes].map((bytes) => received(putOf(textOfBytes("é", bytes))));
  assertEquals(puts.map(({ decoded }) => decoded.value instanceof Utf8Text), [false, true, true]);
  for (const { decoded, bytes } of puts) assertEquals(received(decoded).bytes, bytes);
});

Deno.test("encoded puts: invalid UTF-8 is refused when the command is decoded", () => {
  const overlong = [[0xc0, 0x80], [0xe0, 0x80, 0x80], [0xf0, 0x80, 0x80, 0x80]];
  const [surrogate, tooHigh, cutShort] = [[0xed, 0xa0, 0x80], [0xf4, 0x90, 0x80, 0x80], [0xe2, 0x82]];
  for (const end of [...overlong, surrogate, tooHigh, cutShort, [0x80], [0xff]]) {
    const { bytes } = received(putOf("x".repeat(300)));
    bytes.set(end, bytes.length - end.length);
    assertThrows(() => operations.read(new CborReader(bytes)), CborError, "a string is not valid UTF-8");
  }
});

Deno.test("encoded puts: long text shares a buffer that it nearly fills, and a snapshot checks it there", () => {
  const { bytes } = received(putOf("x".repeat(100_000)));
  const snapshotAfterDamage = (otherBytes: number): unknown => {
    const buffer = new Uint8Array(bytes.length + otherBytes);
    buffer.set(bytes);
    const machine = new KvMachine();
    machine.apply(operations.read(new CborReader(buffer)), { sequence: 1, clusterTimeMs: 1 });
    buffer.fill(0x79);
    return [...machine.snapshot()];
  };
  assertThrows(() => snapshotAfterDamage(1_000), CorruptStateError);
  snapshotAfterDamage(10_000);
});

function drawOperation(random: SeededRandom): Operation {
  const draw = () => ({
    key: `k${random.integer(60)}`,
    value: textOfBytes(random.pick(scripts), random.pick([10, 200, 201, 300, 1_000, 8_192, 8_193])),
  });
  const fails = { kind: "increment", key: "text", by: 1 } as const;
  return random.pick<Operation>([
    { kind: "put", ...draw() },
    { kind: "putWithTtl", ...draw(), ttlMs: 2 ** 30 },
    { kind: "putKeepingTtl", ...draw() },
    { kind: "putIfVersion", ...draw(), version: 0 },
    { kind: "delete", key: draw().key },
    { kind: "transaction", comparisons: [], then: [{ kind: "put", ...draw() }, { kind: "put", ...draw() }], else: [] },
    { kind: "transaction", comparisons: [], then: [{ kind: "put", ...draw() }, fails], else: [] },
  ]);
}

slow.test("encoded puts: results, history and snapshots equal those of strings, and keep only a long command", () => {
  for (const smallStoreKeys of [0, 20]) {
    using _ = setThresholds({
      "kvEntry.smallStoreKeys": smallStoreKeys,
      "kvPackedMap.leafSize": 8,
      "kvSnapshot.frameEntries": 2,
      "kvWatches.blockChanges": 5,
      "kvWatches.historyChanges": 40,
    });
    const random = new SeededRandom(smallStoreKeys);
    const machines = [new KvMachine(), new KvMachine()];
    const [withBytes, withStrings] = machines;
    const assertAlike = (read: (machine: KvMachine) => unknown) => assertEquals(read(withBytes), read(withStrings));
    for (const machine of machines) {
      machine.bootstrapped(0);
      machine.apply({ kind: "put", key: "text", value: "no number" }, { sequence: 1, clusterTimeMs: 1 });
    }
    // An open snapshot pins the slabs, so that puts stay loose.
    let views: Iterator<Uint8Array>[] = [];
    for (let sequence = 2; sequence < 1_000; sequence++) {
      const operation = drawOperation(random);
      const context = { sequence, clusterTimeMs: sequence };
      const { decoded, bytes } = received(operation);
      assertEquals(withBytes.apply(decoded, context), withStrings.apply(operation, context));
      const steps = decoded.kind === "transaction" ? decoded.then : [decoded];
      if (!steps.some((step) => "value" in step && step.value instanceof Utf8Text && sharesBuffer(step.value.bytes))) {
        bytes.fill(0xff);
      }
      assertAlike((machine) => machine.statistics());
      const from = { index: Math.max(1, sequence - random.integer(60)), offset: 0 };
      assertAlike(({ history }) => history.read({ key: "", isPrefix: true }, from, 20_000));
      if (sequence % 100 === 0) views = machines.map((machine) => Iterator.from(machine.snapshot()));
      assertEquals(views[0]?.next(), views[1]?.next());
    }
    assert(withBytes.statistics().keys > 20);
    assertAlike((machine) => Array.from(machine.snapshot(), (slice) => slice.slice()));
  }
});
