/** Tests the protocol between clients and nodes. Commands and answers are strings in these tests. */
import { assert, assertEquals, assertThrows } from "@std/assert";
import { CborError, type CborValue, encodeCbor } from "../../../../raft/common/encoding/cbor.ts";
import { CborWriter } from "../../../../raft/common/encoding/cbor_writer.ts";
import { maxCounter, ShapeError } from "../../../../raft/common/encoding/fields.ts";
import type { Shape } from "../../../../raft/common/encoding/shape.ts";
import {
  executeRequest,
  maxBatch,
  openRequest,
  readRequest,
  ServiceProtocol,
  type ServiceRequest,
  type SessionCommand,
  waitRequest,
} from "../../../../raft/rsm/service/protocol.ts";
import { statusRequest } from "../../../../raft/server/status.ts";
import { itemReply, itemsReader, listReply } from "../../../../raft/rsm/service/replies.ts";
import { doneToCbor, type Refusal, refusalReply, type Reply, replyReader } from "../../../../raft/wire/reply.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";
import type { BodyWriter } from "../../../../raft/wire/rpc.ts";
import { mutate, randomValue } from "../../common/encoding/random_values.ts";
import { protocol } from "./line_cluster.ts";
import { scaled } from "../../../support/scaled.ts";
import { slow } from "../../../support/slow.ts";

const codec = new ServiceProtocol(protocol);
type Request = ServiceRequest<string, string>;
type Command = SessionCommand<string>;

function written(body: CborValue | BodyWriter): Uint8Array {
  const writer = new CborWriter();
  if (typeof body === "function") body(writer);
  else writer.value(body);
  return writer.finish();
}

/** Decodes a request as a node does, from the middle of a frame. */
function received(body: Uint8Array): Request {
  const item = Uint8Array.of(0x83, 5, ...body, 0);
  const { body: request, end } = codec.readRequest(item, 2, false);
  assertEquals(end, 2 + body.length);
  return request;
}

const items = (...texts: (string | null)[]): Uint8Array => {
  const writer = new CborWriter();
  for (const text of texts) writer.value(text);
  return writer.finish();
};
const position = { session: 7, firstSerial: 9, lowestSerial: 8 };

const commands: readonly (readonly [Command, CborValue, BodyWriter])[] = [
  [{ kind: "open" }, [1], openRequest],
  [
    { kind: "batch", ...position, commands: ["a", null] },
    [2, 7, 9, 8, ["a", null]],
    executeRequest(position, 2, items("a", null)),
  ],
  [{ kind: "plain", commands: ["a", "b"] }, [3, ["a", "b"]], executeRequest("plain", 2, items("a", "b"))],
  [
    { kind: "tokens", commands: [{ kind: "remove", name: "ops" }, { kind: "list" }] },
    [4, [[2, "ops"], [3]]],
    executeRequest("tokens", 2, encodeCbor([[2, "ops"], [3]]).subarray(1)),
  ],
];

const readRequests: readonly (readonly [Request, CborValue, BodyWriter | CborValue])[] = [
  [
    { kind: "read", consistency: "linearizable", queries: ["q"] },
    [2, 0, ["q"]],
    readRequest("linearizable", 1, items("q")),
  ],
  [{ kind: "read", consistency: "lease", queries: [] }, [2, 1, []], readRequest("lease", 0, items())],
  [
    { kind: "read", consistency: "stale", queries: ["q", "r"] },
    [2, 2, ["q", "r"]],
    readRequest("stale", 2, items("q", "r")),
  ],
  [{ kind: "status" }, [3], statusRequest],
  [{ kind: "wait", waitMs: 30_000, query: "q" }, [4, 30_000, "q"], waitRequest(30_000, items("q"))],
];

Deno.test("service protocol: requests are decoded as they were sent, and have the documented bytes", () => {
  for (const [command, entry, request] of commands) {
    assertEquals(written(request).toHex(), encodeCbor([1, entry]).toHex());
    assertEquals(received(written(request)), { kind: "execute", command, entry: encodeCbor(entry) });
  }
  for (const [expected, body, request] of readRequests) {
    assertEquals(written(request).toHex(), encodeCbor(body).toHex());
    assertEquals(received(written(request)), expected);
  }
});

Deno.test("service protocol: the log entry of a command is an exact copy of its bytes, not a view of the frame's buffer", () => {
  for (const [command, entry] of commands) {
    assertEquals(codec.encode(command).toHex(), encodeCbor(entry).toHex());
    assertEquals(codec.decode(encodeCbor(entry)), command);
    const item = Uint8Array.of(0x83, 5, ...encodeCbor([1, entry]), 0);
    const { body } = codec.readRequest(item, 2, false);
    item.fill(0xff);
    assertEquals(body, { kind: "execute", command, entry: encodeCbor(entry) });
  }
  assertThrows(() => codec.decode(encodeCbor([4])), ShapeError, "no command of kind 4 has 1 fields");
  assertThrows(() => codec.decode(Uint8Array.of(0x81, 1, 0)), CborError, "1 bytes after the item");
});

Deno.test("service protocol: an invalid request is decoded as badRequest, and invalid CBOR closes the connection", () => {
  const many = Array.from({ length: maxBatch + 1 }, () => "a");
  const last = maxCounter - maxBatch;
  const invalidShapes: CborValue[] = [null, 1, "x", {}, [], [0], ["1"], [1], [5], [3, 3], [{}], [[1]], [1, [1], 1]];
  const invalidEntries: CborValue[] = [
    1,
    [],
    [0],
    [1, 1],
    [4],
    [2, 0, 9, 8, ["a"]],
    [2, 7, 0, 0, ["a"]],
    [2, 7, 9, 0, ["a"]],
    [2, 7, 9, 10, ["a"]],
    [2, maxCounter + 1, 9, 8, ["a"]],
    [2, 7, last + 1, 8, ["a"]],
    [2, 7, 1.5, 1, ["a"]],
    [2, 7, 9, 8, many],
    [2, 7, 9, 8, [7]],
    [2, 7, 9, 8, ["bad"]],
    [2, 7, 9, 8, "a"],
    [2, 7, 9, 8],
    [3, [null]],
    [3, many],
    [3, ["a"], 1],
    [3, ["a", "bad"]],
  ];
  const invalidReads: CborValue[] = [
    [2, 3, ["q"]],
    [2, -1, ["q"]],
    [2, "0", ["q"]],
    [2, 0, "q"],
    [2, 0, [1]],
    [2, 0, many],
    [2, 0],
    [2, 0, ["q"], 1],
  ];
  const invalidWaits: CborValue[] = [[4, 30_001, "q"], [4, -1, "q"], [4, 0.5, "q"], [4, 0, 1], [4, 0], [4, 0, "q", 1]];
  const invalidValues = [
    ...invalidShapes,
    ...invalidEntries.map((entry) => [1, entry]),
    ...invalidReads,
    ...invalidWaits,
  ];
  for (const invalid of invalidValues) {
    const request = received(encodeCbor(invalid));
    assertEquals(request.kind, "badRequest", JSON.stringify(invalid).slice(0, 80));
    assert(request.kind === "badRequest" && request.problem !== "");
  }
  assertEquals(received(encodeCbor([1, [2, 7, last, last, ["a"]]])).kind, "execute");
  const cut = encodeCbor([1, [3, ["abc"]]]).subarray(0, 6);
  assertThrows(() => codec.readRequest(cut, 0, false), CborError);
});

slow.test("service protocol: a corrupted request is either rejected or round-trips to the same bytes", () => {
  const random = new SeededRandom("requests");
  let accepted = 0;
  for (let round = 0; round < scaled(30_000); round++) {
    const [, entry] = random.pick(commands);
    const bytes = random.chance(0.7)
      ? mutate(random, encodeCbor(entry))
      : encodeCbor([random.integer(5), randomValue(random)]);
    let command: Command | null = null;
    try {
      command = codec.decode(bytes);
    } catch (error) {
      assert(error instanceof ShapeError || error instanceof CborError, String(error));
    }
    // Skip commands with an empty word, because the test protocol can decode an empty word but not encode it.
    if (command !== null && (command.kind === "open" || !command.commands.some((one) => one === ""))) {
      assertEquals(codec.encode(command).toHex(), bytes.toHex());
      accepted++;
    }
    const item = Uint8Array.of(...encodeCbor([random.integer(6), randomValue(random)]), 0);
    assertEquals(codec.readRequest(item, 0, true).end, item.length - 1);
  }
  assert(accepted > scaled(1_000) && accepted < scaled(29_000), `${accepted} were accepted`);
});

const refusals: readonly (readonly [Refusal, CborValue])[] = [
  [{ kind: "notLeader", leader: null, address: null }, [1, null, null]],
  [{ kind: "notLeader", leader: "n2", address: "127.0.0.1:7002" }, [1, "n2", "127.0.0.1:7002"]],
  [{ kind: "unknown", message: "m" }, [2, "m"]],
  [{ kind: "unavailable", message: "m" }, [3, "m"]],
  [{ kind: "badRequest", message: "m" }, [4, "m"]],
  [{ kind: "expired" }, [5]],
  [{ kind: "overloaded", message: "m" }, [6, "m"]],
  [{ kind: "diskFull", message: "m" }, [7, "m"]],
  [{ kind: "tooManyWaiting", message: "m" }, [8, "m"]],
  [{ kind: "elsewhere", number: 3 }, [9, 3]],
  [{ kind: "forbidden", message: "m" }, [10, "m"]],
  [{ kind: "failed", message: "m" }, [11, "m"]],
];

const readNumber = replyReader((reader) => reader.unsigned());
const readItems = itemsReader(protocol.result);

Deno.test("service protocol: replies are decoded as they were sent, and have the documented bytes", () => {
  for (const [refusal, body] of refusals) {
    const bytes = encodeCbor(body);
    const writer = new CborWriter();
    refusalReply(refusal)(writer);
    assertEquals(writer.finish(), bytes);
    assertEquals<unknown>(readNumber(bytes, 0, false), { body: refusal, end: bytes.length });
  }
  assertEquals(readNumber(encodeCbor(doneToCbor(7)), 0, false).body, { kind: "done", done: 7 });
  assertEquals(written(itemReply("a", protocol.result)).toHex(), encodeCbor([0, "a"]).toHex());
  const list = written(listReply(["a", null, "b"], protocol.result));
  assertEquals(list.toHex(), encodeCbor([0, ["a", null, "b"]]).toHex());
  assertEquals(readItems(list, 0, false).body, { kind: "done", done: ["a", null, "b"] });
});

Deno.test("service protocol: an invalid reply closes the connection", () => {
  const invalidDone = [null, 0, [], [0], [0, "7"], [0, 7, 7], ["0", 7], [-1], [11], [12], [12, "m"]];
  const invalidRefusals = [
    [1],
    [1, 2, null],
    [1, null, 2],
    [1, null],
    [2],
    [2, 3],
    [5, "m"],
    [6, "m", "m"],
    [9],
    [9, -1],
  ];
  const invalidValues: readonly CborValue[] = [...invalidDone, ...invalidRefusals];
  for (const invalid of invalidValues) assertThrows(() => readNumber(encodeCbor(invalid), 0, false), CborError);
  assertThrows(
    () => readNumber(encodeCbor([12]), 0, false),
    CborError,
    "Cannot read the reply: reply 12 is unknown",
  );
});

Deno.test("service protocol: an item of an unexpected shape becomes an error, and does not affect the other items", () => {
  const read = (...items: CborValue[]): unknown[] => {
    const bytes = encodeCbor([0, items]);
    const { body, end } = readItems(bytes, 0, false);
    assertEquals(end, bytes.length);
    assert(body.kind === "done");
    return body.done.map((item) => item instanceof ShapeError ? item.message : item);
  };
  assertEquals(read("a", "bad", null, "b"), ["a", "this word is not allowed", null, "b"]);
  const [before, other, after] = read("a", [7, { a: [null] }], "b");
  assertEquals([before, after], ["a", "b"]);
  assert(String(other).includes("a text string expected, found an array"), String(other));
  const damaged = encodeCbor([0, ["a", "b"]]);
  damaged[4] = 0xff;
  assertThrows(() => readItems(damaged, 0, false), CborError);
});

Deno.test("service protocol: a reply is cut off at the size threshold, but always contains at least one item", () => {
  const shape: Shape<string> = { ...protocol.result, bytesOf: (text) => text.length };
  const countOf = (items: (string | null)[], of = shape): number => {
    const reply = readItems(written(listReply(items, of)), 0, false).body as Extract<
      Reply<unknown[]>,
      { kind: "done" }
    >;
    return reply.done.length;
  };
  const [half, whole] = [512 * 1024, 1024 * 1024].map((length) => "x".repeat(length));
  assert(half !== undefined && whole !== undefined);
  assertEquals(countOf([whole, whole]), 1);
  assertEquals(countOf([null, half, "a", null, half, "b"]), 5);
  assertEquals(countOf([half, "a", null, "b"]), 4);
  assertEquals(countOf([whole, whole, "a"], protocol.result), 3, "a shape without bytesOf is not limited");
});
