/** Entries, configurations and snapshot metadata: their exact encoding, and which inputs are refused. */
import { assertEquals, assertLess, assertThrows } from "@std/assert";
import { emptyConfiguration, simpleConfiguration } from "../../../../raft/core/configuration.ts";
import type { Configuration, Entry } from "../../../../raft/core/types.ts";
import { CborError, type CborValue, encodeCbor } from "../../../../raft/common/encoding/cbor.ts";
import { CborReader } from "../../../../raft/common/encoding/cbor_reader.ts";
import { CborWriter } from "../../../../raft/common/encoding/cbor_writer.ts";
import {
  entryId,
  readConfiguration,
  readEntry,
  readNodeId,
  snapshotMeta,
  writeConfiguration,
  writeEntry,
} from "../../../../raft/common/encoding/entry_codec.ts";
import { cpuMsOf } from "../../../support/cpu_time.ts";
import { slow } from "../../../support/slow.ts";

const joint: Configuration = {
  voters: ["n1", "n2"],
  outgoing: ["n1", "n3"],
  learners: ["n4"],
  addresses: new Map([["n1", "a:1"], ["n2", "[::1]:2"], ["n3", ""], ["n4", "d:4"]]),
  formerAddresses: ["z:9", "a:9"],
  version: 3,
};

/** The encoding of {@link joint}, as a CBOR value. */
const jointFields: CborValue = [
  [["n1", "a:1", 3], ["n2", "[::1]:2", 1], ["n3", "", 2], ["n4", "d:4", 0]],
  ["z:9", "a:9"],
];

const entries: readonly Entry[] = [
  { kind: "command", index: 5, term: 2, clusterTimeMs: 1_790_000_000_000, data: Uint8Array.of(1, 2, 3) },
  { kind: "command", index: 2 ** 52, term: 2 ** 52, clusterTimeMs: 0, data: new Uint8Array(0) },
  { kind: "noop", index: 1, term: 1, clusterTimeMs: 9 },
  { kind: "configuration", index: 7, term: 3, clusterTimeMs: 10, configuration: joint },
  { kind: "configuration", index: 8, term: 4, clusterTimeMs: 0, configuration: joint, isRecovery: true },
  { kind: "command", index: 9, term: 5, clusterTimeMs: 900, elapsedMs: 0, data: Uint8Array.of(4) },
  { kind: "configuration", index: 10, term: 6, clusterTimeMs: 990, elapsedMs: 70, configuration: joint },
];

function written(write: (writer: CborWriter) => void): Uint8Array {
  const writer = new CborWriter();
  write(writer);
  return writer.finish();
}

function refuse(read: (reader: CborReader) => unknown, value: CborValue, because = ""): void {
  assertThrows(() => read(new CborReader(encodeCbor(value))), CborError, because);
}

function readConfigurationOf(value: CborValue): Configuration {
  const reader = new CborReader(encodeCbor(value));
  const configuration = readConfiguration(reader);
  reader.end();
  return configuration;
}

Deno.test("entry codec: entries round-trip", () => {
  for (const entry of entries) {
    const reader = new CborReader(written((writer) => writeEntry(writer, entry)));
    assertEquals(readEntry(reader), entry);
    reader.end();
  }
});

Deno.test("entry codec: the bytes match the documented format", () => {
  const golden: readonly CborValue[] = [
    [5, 2, 0, 1_790_000_000_000, Uint8Array.of(1, 2, 3)],
    [2 ** 52, 2 ** 52, 0, 0, new Uint8Array(0)],
    [1, 1, 1, 9, null],
    [7, 3, 2, 10, jointFields],
    [8, 4, 3, 0, jointFields],
    [9, 5, 0, 900, Uint8Array.of(4), 0],
    [10, 6, 2, 990, jointFields, 70],
  ];
  for (const [at, entry] of entries.entries()) {
    assertEquals(written((writer) => writeEntry(writer, entry)), encodeCbor(golden[at] ?? null));
  }
});

Deno.test("entry codec: entry ids, configurations and snapshot metadata round-trip", () => {
  const id = { index: 9, term: 4 };
  assertEquals(entryId.read(new CborReader(written((writer) => entryId.write(writer, id)))), id);
  assertEquals(readConfiguration(new CborReader(written((writer) => writeConfiguration(writer, joint)))), joint);
  const snapshot = { last: id, configuration: joint };
  assertEquals(snapshotMeta.read(new CborReader(written((writer) => snapshotMeta.write(writer, snapshot)))), snapshot);
});

Deno.test("entry codec: entries that no leader could have written are refused", () => {
  const data = Uint8Array.of(1);
  refuse(readEntry, [0, 1, 0, 0, data]);
  refuse(readEntry, [1, 0, 0, 0, data]);
  refuse(readEntry, [2 ** 52 + 1, 1, 0, 0, data]);
  refuse(readEntry, [1, 2 ** 53 - 1, 0, 0, data]);
  refuse(readEntry, [-1, 1, 0, 0, data]);
  refuse(readEntry, [1, 1, 3, 0, data]);
  refuse(readEntry, [1, 1, 4, 0, data]);
  refuse(readEntry, [1, 1, 0, -5, data]);
  refuse(readEntry, [1, 1, 0, 0.5, data]);
  refuse(readEntry, [1, 1, 0, 0, "text"]);
  refuse(readEntry, [1, 1, 1, 0, data]);
  refuse(readEntry, [1, 1, 2, 0, null]);
  refuse(readEntry, [1, 1, 0, 0]);
  refuse(readEntry, [1, 1, 0, 0, data, -1]);
  refuse(readEntry, [1, 1, 0, 0, data, 0, 0]);
});

Deno.test("entry codec: a configuration has the same bytes for any order of its members", () => {
  const ids = ["n10#b", "n2#a", "N1", "\u{1f600}", "\uffff"];
  const addresses = ids.map((id, at) => [id, `h:${at}`] as const);
  const one = simpleConfiguration(ids.slice(0, 3), ids.slice(3), {
    addresses: new Map(addresses),
    formerAddresses: [],
  });
  const other: Configuration = {
    ...one,
    voters: [...one.voters].reverse(),
    learners: [...one.learners].reverse(),
    addresses: new Map([...addresses].reverse()),
  };
  const bytes = written((writer) => writeConfiguration(writer, one));
  assertEquals(written((writer) => writeConfiguration(writer, other)), bytes);
  // Sorted by UTF-16 code units, in which the surrogates of U+1F600 come before U+FFFF.
  const rows = [
    ["N1", "h:2", 1],
    ["n10#b", "h:0", 1],
    ["n2#a", "h:1", 1],
    ["\u{1f600}", "h:3", 0],
    ["\uffff", "h:4", 0],
  ];
  assertEquals(bytes, encodeCbor([rows, []]));
  assertEquals(readConfiguration(new CborReader(bytes)), one);
});

Deno.test("entry codec: a member without an address is encoded with an empty address", () => {
  const bytes = written((writer) => writeConfiguration(writer, simpleConfiguration(["n1"])));
  assertEquals(bytes, encodeCbor([[["n1", "", 1]], []]));
  assertEquals(readConfiguration(new CborReader(bytes)).addresses, new Map([["n1", ""]]));
});

Deno.test("entry codec: each value of a member's votes field decodes to the right roles", () => {
  const fields: CborValue = [[["a", "", 0], ["b", "", 1], ["c", "", 2], ["d", "", 3], ["e", "", 4]], []];
  const configuration = readConfigurationOf(fields);
  const { voters, outgoing, learners } = configuration;
  assertEquals([voters, outgoing, learners], [["b", "d"], ["c", "d", "e"], ["a", "e"]]);
  assertEquals(written((writer) => writeConfiguration(writer, configuration)), encodeCbor(fields));
});

Deno.test("entry codec: a non-voter has its own value of the votes field, and no other member changes", () => {
  const fields: CborValue = [[["a", "", 0], ["b", "", 3], ["c", "", 8]], [], 10];
  const configuration = readConfigurationOf(fields);
  assertEquals([configuration.learners, configuration.nonVoters], [["a", "c"], ["c"]]);
  assertEquals(written((writer) => writeConfiguration(writer, configuration)), encodeCbor(fields));
  const unmarked: CborValue = [[["a", "", 0], ["b", "", 3], ["c", "", 0]], [], 10];
  assertEquals(
    written((writer) => writeConfiguration(writer, { ...configuration, nonVoters: [] })),
    encodeCbor(unmarked),
  );
  assertEquals("nonVoters" in readConfigurationOf(unmarked), false);
});

Deno.test("entry codec: invalid configurations are refused", () => {
  const row: CborValue = ["n1", "a:1", 1];
  const cases: readonly (readonly [value: CborValue, because: string])[] = [
    [[[], []], "it has no voters"],
    [[[["n1", "a:1", 0]], []], "it has no voters"],
    [[[["n1", "a:1", 2]], []], "it has no voters"],
    [[[["n2", "a:1", 1], row], []], "members must ascend"],
    [[[row, row], []], "members must ascend"],
    [[[row, ["n1", "b:1", 0]], []], "members must ascend"],
    [[[["n1", "a:1", 5]], []], "a member's votes field has the invalid value 5"],
    [[[["n1", "a:1", 2 ** 32 + 1]], []], "a member's votes field has the invalid value 4294967297"],
    [[[["n1", "a:1", -1]], []], "an unsigned integer expected"],
    [[[["n1", "a:1", true]], []], "an unsigned integer expected"],
    [[[["", "a:1", 1]], []], "a member id of 0 characters"],
    [[[["n".repeat(65), "a:1", 1]], []], "a member id of 65 characters"],
    [[[[1, "a:1", 1]], []], "a text string expected"],
    [[[["n1", null, 1]], []], "a text string expected"],
    [[[["n1", "a".repeat(262), 1]], []], "an address of 262 characters"],
    [[[row], ["a".repeat(262)]], "an address of 262 characters"],
    [[[row], [1]], "a text string expected"],
    [[[row], null], "an array expected"],
    [[[["n1", "a:1"]], []], "an array of 3 items expected"],
    [[[["n1", "a:1", 1, 1]], []], "an array of 3 items expected"],
    [[[row]], "it has 1 fields"],
    [[[row], [], []], "an unsigned integer expected"],
    [[[row], [], 4, 4], "it has 4 fields"],
    [null, "an array expected"],
  ];
  for (const [value, because] of cases) refuse(readConfiguration, value, because);
  const longest = "a".repeat(261);
  const { addresses, formerAddresses } = readConfigurationOf([[["n".repeat(64), longest, 1]], [longest]]);
  assertEquals([...addresses.values(), ...formerAddresses], [longest, longest]);
});

Deno.test("entry codec: an encoded configuration includes its version unless the version is 3", () => {
  const configuration = simpleConfiguration(["n1"]);
  for (const [version, fields] of [[3, []], [4, [4]]] as const) {
    const bytes = written((writer) => writeConfiguration(writer, { ...configuration, version }));
    assertEquals(bytes, encodeCbor([[["n1", "", 1]], [], ...fields]));
    assertEquals(readConfiguration(new CborReader(bytes)).version, version);
  }
});

Deno.test("entry codec: the empty configuration cannot be decoded", () => {
  const bytes = written((writer) => writeConfiguration(writer, emptyConfiguration));
  assertThrows(() => readConfiguration(new CborReader(bytes)), CborError, "it has no voters");
});

slow.test("entry codec: the work to decode a configuration is not quadratic in its members", () => {
  const decode = (size: number): void => {
    const ids = Array.from({ length: size }, (_, at) => at.toString().padStart(5, "0"));
    const bytes = written((writer) => writeConfiguration(writer, simpleConfiguration(ids)));
    assertEquals(readConfiguration(new CborReader(bytes)).voters.length, size);
  };
  const manySmall = cpuMsOf(() => Array.from({ length: 256 }, () => decode(256)));
  // The same number of members in all. Quadratic work would take 256 times as long. The 50 ms cover a coarse clock.
  assertLess(cpuMsOf(() => decode(65_536)), 16 * manySmall + 50);
});

Deno.test("a member id is decoded independently of the ids before it", () => {
  const read = (bytes: Uint8Array): string => readNodeId(new CborReader(bytes));
  const ids = Array.from({ length: 1000 }, (_, at) => `n${at}`);
  for (const id of [...ids, ...ids.toReversed()]) assertEquals([read(encodeCbor(id)), read(encodeCbor(id))], [id, id]);
  // An id's Latin-1 bytes equal its code units, but are not UTF-8.
  for (let unit = 0x80; unit <= 0xff; unit++) {
    const id = String.fromCharCode(unit, 0x61, unit);
    assertEquals(read(encodeCbor(id)), id);
    assertThrows(() => read(Uint8Array.of(0x63, unit, 0x61, unit)), CborError, "UTF-8");
  }
});
