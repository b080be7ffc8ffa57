/** Messages between peers: their exact bytes, and the rejection of invalid ones. */
import { assert, assertEquals, assertThrows } from "@std/assert";
import { crc32 } from "node:zlib";
import { CborError, type CborValue } from "../../../raft/common/encoding/cbor.ts";
import { SeededRandom } from "../../../raft/testing/seeded_random.ts";
import { frameHeaderBytes, joined } from "../../../raft/wire/frame.ts";
import {
  decodeMessage,
  encodeMessageChunks,
  encodeMessageFrame,
  type WireMessage,
} from "../../../raft/wire/message_codec.ts";
import { mutate } from "../common/encoding/random_values.ts";
import { itemOf, withChecksum } from "./checked_item.ts";
import { sampleMessages } from "./sample_messages.ts";
import { scaled } from "../../support/scaled.ts";
import { slow } from "../../support/slow.ts";

const encodeMessage = (message: WireMessage): Uint8Array => encodeMessageFrame(message).slice(frameHeaderBytes);

function refuse(fields: readonly CborValue[], because: string): void {
  assertThrows(() => decodeMessage(itemOf(fields)), CborError, because);
}

Deno.test("message codec: every message survives a round trip", () => {
  for (const [message] of sampleMessages) assertEquals(decodeMessage(encodeMessage(message)), message);
});

Deno.test("message codec: the sample messages cover every message type", () => {
  for (let code = 0; code < 512; code++) {
    if (sampleMessages.some(([, fields]) => fields[0] === code)) continue;
    if (code < 128) refuse([code, "n1", "n2", 7], `message type ${code} is unknown`);
    else assertEquals(decodeMessage(itemOf([code, "n1", "n2", 7])), null, `code ${code} has no sample`);
  }
});

Deno.test("message codec: the bytes match the documented format", () => {
  for (const [message, fields] of sampleMessages) {
    const item = encodeMessage(message);
    assertEquals(item.toHex(), itemOf(fields).toHex());
    const frame = encodeMessageFrame(message);
    assertEquals(frame.subarray(4), item);
    assertEquals(new DataView(frame.buffer, frame.byteOffset).getUint32(0), item.length);
  }
});

Deno.test("message codec: a TimeoutNow message is encoded as the expected bytes", () => {
  const frame = encodeMessageFrame({ type: "TimeoutNow", from: "n1", to: "n2", term: 7 });
  assertEquals(
    frame.toHex(),
    "0000000e8509626e31626e32071a" + crc32(frame.subarray(4, 13)).toString(16).padStart(8, "0"),
  );
});

Deno.test("message codec: the chunks of a message are its frame, and share the memory of long commands", () => {
  const commands = [100_000, 10, 5_000].map((length) => Uint8Array.from({ length }, (_, at) => at));
  const entries = commands.map((data, at) =>
    ({ kind: "command", index: 1 + at, term: 1, clusterTimeMs: 9, elapsedMs: at, data }) as const
  );
  const fields = { from: "n1", to: "n2", term: 1, leaderCommit: 0, readRound: 0, usesLease: false };
  const message = { type: "AppendEntries", ...fields, prevLog: { index: 0, term: 0 }, entries } as const;
  const chunks = encodeMessageChunks(message);
  assertEquals(commands.map((data) => chunks.includes(data)), [true, false, true]);
  assertEquals(joined(chunks), encodeMessageFrame(message));
  // Here nothing follows the last command, and some runtimes reset a checksum that is given no bytes.
  const shorter = { ...message, entries: entries.map(({ elapsedMs: _, ...entry }) => entry) };
  assertEquals(joined(encodeMessageChunks(shorter)), encodeMessageFrame(shorter));
});

Deno.test("message codec: each long command is decoded into its own buffer, and every part of it is verified", () => {
  const commands = [100_000, 10, 20_000].map((length) => Uint8Array.from({ length }, (_, at) => at % 251));
  const entries = commands.map((data, at) =>
    ({ kind: "command", index: 1 + at, term: 1, clusterTimeMs: 9, data }) as const
  );
  const fields = { from: "n1", to: "n2", term: 1, leaderCommit: 0, readRound: 0, usesLease: false };
  const message = { type: "AppendEntries", ...fields, prevLog: { index: 0, term: 0 }, entries } as const;
  const item = encodeMessage(message);
  const decoded = decodeMessage(item);
  assertEquals(decoded, message);
  assert(decoded?.type === "AppendEntries" && decoded.entries[0]?.kind === "command");
  assertEquals(decoded.entries[0].data.buffer.byteLength, 100_000);
  assertEquals(joined(encodeMessageChunks(decoded)), encodeMessageFrame(message));
  // The checksum of its arrival is passed on, so a bit that flips in memory is not sealed by a new one.
  decoded.entries[0].data[50_000] ^= 1;
  assertThrows(
    () => decodeMessage(joined(encodeMessageChunks(decoded)).subarray(frameHeaderBytes)),
    CborError,
    "wrong checksum",
  );
  for (let at = 0; at < item.length; at += at < 99_000 ? 499 : 7) {
    assertThrows(() => decodeMessage(item.with(at, (item[at] ?? 0) ^ 1)), CborError);
  }
});

Deno.test("message codec: a decoded message stays intact when the original buffer is overwritten", () => {
  for (const [message] of sampleMessages) {
    const item = encodeMessage(message);
    const kept = decodeMessage(item);
    item.fill(0);
    assertEquals(kept, message);
  }
});

Deno.test("message codec: any flipped bit is detected", () => {
  for (const [message] of sampleMessages) {
    const item = encodeMessage(message);
    for (let bit = 0; bit < item.length * 8; bit++) {
      const damaged = item.slice();
      damaged[bit >>> 3] = (damaged[bit >>> 3] ?? 0) ^ (1 << (bit & 7));
      assertThrows(() => decodeMessage(damaged), CborError);
    }
  }
});

Deno.test("message codec: a wrong number of fields is refused", () => {
  for (const [, fields] of sampleMessages) {
    assertThrows(() => decodeMessage(itemOf(fields.slice(0, -1))), CborError);
    assertThrows(() => decodeMessage(itemOf([...fields, 0])), CborError);
  }
});

Deno.test("message codec: unknown types are refused", () => {
  for (const code of [0, 12, 127]) refuse([code, "n1", "n2", 7], `message type ${code} is unknown`);
  refuse(["5", "n1", "n2", 7], "an unsigned integer expected");
});

Deno.test("message codec: unknown optional types are skipped if they are well-formed and undamaged", () => {
  for (const code of [130, 255, 2 ** 40]) {
    for (const fields of [[], [1, "two", [3, [null]]]]) {
      const item = itemOf([code, "n1", "n2", 7, ...fields]);
      assertEquals(decodeMessage(item), null);
      item[item.length - 7] = (item[item.length - 7] ?? 0) ^ 1;
      assertThrows(() => decodeMessage(item), CborError);
    }
  }
});

Deno.test("message codec: the refusal of a forwarded command has a known reason", () => {
  refuse([257, "n1", "n2", 7, 5, 2, 32, [[1, 31, "tired"]]], "an unknown refusal");
});

Deno.test("message codec: terms and indexes are limited to 2^52", () => {
  const beyond = 2 ** 52 + 1;
  refuse([9, "n1", "n2", beyond], "2^52 is the limit");
  refuse([9, "n1", "n2", 2 ** 53 - 1], "2^52 is the limit");
  refuse([9, "n1", "n2", -1], "an unsigned integer expected");
  refuse([1, "n1", "n2", 7, [beyond, 3]], "2^52 is the limit");
  refuse([5, "n1", "n2", 7, [4, 3], beyond, 0, false, []], "2^52 is the limit");
  refuse([6, "n1", "n2", 7, true, beyond, [0, 0], 0], "2^52 is the limit");
  refuse([11, "n1", "n2", 7, 1, beyond], "2^52 is the limit");
  refuse([129, "n1", "n2", 7, beyond], "2^52 is the limit");
  refuse([128, "n1", "n2", 7, 1, beyond, 0, false], "2^52 is the limit");
  refuse([128, "n1", "n2", 7, 1, 256, 2 ** 32, false], "a digest of more than 32 bits");
});

Deno.test("message codec: member ids have 1 to 64 characters", () => {
  refuse([9, "", "n2", 7], "a member id of 0 characters");
  refuse([9, "n1", "x".repeat(65), 7], "a member id of 65 characters");
  assertEquals(decodeMessage(itemOf([9, "x".repeat(64), "n2", 7]))?.from, "x".repeat(64));
});

Deno.test("message codec: entries that do not continue the log are refused", () => {
  const noOp = (index: number, term: number): CborValue => [index, term, 1, 0, null];
  const append = (
    prevLog: CborValue,
    ...entries: CborValue[]
  ): CborValue[] => [5, "n1", "n2", 7, prevLog, 0, 0, false, entries];
  refuse(append([4, 3], noOp(6, 3)), "entry 6 follows entry 4");
  refuse(append([4, 3], noOp(4, 3)), "entry 4 follows entry 4");
  refuse(append([4, 3], noOp(5, 3), noOp(7, 3)), "entry 7 follows entry 5");
  refuse(append([4, 3], noOp(5, 3), noOp(5, 3)), "entry 5 follows entry 5");
  refuse(append([4, 3], noOp(5, 2)), "its term is below the previous term 3");
  refuse(append([4, 3], noOp(5, 6), noOp(6, 5)), "its term is below the previous term 6");
  refuse(append([4, 3], noOp(5, 8)), "entries of term 8 in a message of term 7");
  refuse(append([4, 8]), "prevLog of term 8 in a message of term 7");
});

Deno.test("message codec: invalid snapshot chunks are refused", () => {
  const snapshot: CborValue = [[100, 6], [[["n1", "a:1", 1]], []]];
  const data = Uint8Array.of(1);
  refuse([7, "n1", "n2", 7, snapshot, -1, data, 0, false], "an unsigned integer expected");
  refuse([7, "n1", "n2", 7, snapshot, 2 ** 53 - 1, data, 0, false], "ends beyond 2^53 - 1");
  refuse([7, "n1", "n2", 7, snapshot, 0, data, 2 ** 32, false], "a checksum of more than 32 bits");
  refuse([7, "n1", "n2", 5, snapshot, 0, data, 0, false], "a snapshot of term 6 in a message of term 5");
  refuse([7, "n1", "n2", 7, [[100, 6], [[], []]], 0, data, 0, false], "it has no voters");
});

slow.test("message codec fuzz: a mutated message with a correct checksum is either refused or re-encoded unchanged", () => {
  const random = new SeededRandom("messages");
  let accepted = 0;
  for (let round = 0; round < scaled(100_000); round++) {
    const [message] = random.pick(sampleMessages);
    const item = encodeMessage(message);
    const bytes = withChecksum(mutate(random, item.subarray(0, item.length - 5)));
    try {
      const decoded = decodeMessage(bytes);
      accepted++;
      if (decoded !== null) assertEquals(encodeMessage(decoded).toHex(), bytes.toHex());
    } catch (error) {
      assert(error instanceof CborError, `${bytes.toHex()}: ${error}`);
    }
  }
  assert(accepted > scaled(1_000), `only ${accepted} mutants were accepted`);
});
