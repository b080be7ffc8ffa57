/** Tests that answers with long text are encoded from the store's UTF-8, and read like any other. */
import { assertEquals } from "@std/assert";
import { answerShape, copyOfAnswer, type KvAnswer } from "../../../kv/operations/answers.ts";
import type { KvQuery } from "../../../kv/operations/queries.ts";
import { CborReader } from "../../../raft/common/encoding/cbor_reader.ts";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { Replica } from "../replica.ts";

const values = [`\ufeff${"é€😀".repeat(2_000)}`, "short", new Uint8Array(9_000).fill(0xff)];
const entries = values.map((value, at) => ({ key: `k${at}`, version: 1, value }));
const page = { prefix: "k", from: "", to: null, cursor: null, limit: 10, reverse: false, keysOnly: false };

const queries: readonly (readonly [KvQuery, expected: readonly object[]])[] = [
  [{ kind: "range", ...page }, entries],
  [{ kind: "list", separator: "/", ...page }, entries],
  [{ kind: "rangeWithTtls", ...page }, entries.map((entry) => ({ ...entry, ttlMs: 0 }))],
  [{ kind: "getMany", keys: entries }, values.map((value) => ({ value, version: 1 }))],
];

const listIn = (answer: KvAnswer): unknown =>
  "entries" in answer ? answer.entries : "values" in answer && answer.values;

for (const [query, expected] of queries) {
  Deno.test(`long text: the answer to ${query.kind} is sent without decoding it`, () => {
    const { machine } = new Replica(...entries.map(({ key, value }) => ({ kind: "put", key, value } as const)));
    const writer = new CborWriter();
    const { decode } = TextDecoder.prototype;
    let decodings = 0;
    TextDecoder.prototype.decode = function (...input): string {
      decodings++;
      return decode.apply(this, input);
    };
    try {
      const answer = machine.query(query);
      answerShape.bytesOf?.(answer);
      answerShape.write(writer, answer);
    } finally {
      TextDecoder.prototype.decode = decode;
    }
    assertEquals(decodings, 0);
    assertEquals(listIn(answerShape.read(new CborReader(writer.view()))), expected);
    assertEquals(listIn(copyOfAnswer(machine.query(query))), expected);
    assertEquals(listIn(machine.query(query)), expected);
  });
}
