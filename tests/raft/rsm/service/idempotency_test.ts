/** Idempotency keys, and the records in which they are kept. */
import { assertEquals, assertMatch, assertNotEquals } from "@std/assert";
import {
  fingerprintOf,
  forgetExpired,
  keyProblem,
  recall,
  recordOf,
  remember,
  resultIn,
} from "../../../../raft/rsm/service/idempotency.ts";
import { Records } from "../../../../raft/rsm/service/records.ts";
import { protocol } from "./line_cluster.ts";

Deno.test("idempotency: a key is a well-formed string of 1 to 256 characters", () => {
  assertEquals(["k", "k".repeat(256)].map(keyProblem), [null, null]);
  for (const key of ["", "k".repeat(257), "\ud800"]) assertMatch(keyProblem(key) ?? "", /has \d+ characters/);
  assertMatch(keyProblem(["k"]) ?? "", /of type object/);
});

Deno.test("idempotency: a key yields its result to the same request only, until it expires", () => {
  const records = new Records();
  const fingerprint = fingerprintOf("put", Uint8Array.of(1));
  const record = recordOf(fingerprint, "é", protocol.result);
  assertEquals([resultIn(record, protocol.result), recordOf(fingerprint, null, protocol.result)], ["é", fingerprint]);
  for (const [key, untilMs] of [["a", 100], ["b", 15], ["c", 16]] as const) remember(records, key, record, untilMs);
  assertEquals(
    [forgetExpired(records, 14, 9), forgetExpired(records, 16, 1), forgetExpired(records, 16, 9)],
    [0, 1, 1],
  );
  assertEquals(recall(records, "a", fingerprint), { kind: "repeated", record });
  assertEquals(recall(records, "a", fingerprintOf("put", Uint8Array.of(2))), { kind: "reused" });
  assertEquals([recall(records, "b", fingerprint), records.size], [{ kind: "new" }, 2]);
});

Deno.test("records: counts, sizes and the digest depend only on the content, and a copy is independent", () => {
  class Copy extends Records {
    constructor(source: Records) {
      super();
      this.copyFrom(source);
    }
  }
  const summaryOf = (of: Records) => [of.count("a"), of.bytes("a"), [...of.records("a", "a1")], of.digestWith(7)];
  const records = new Records();
  assertEquals(summaryOf(records), [0, 0, [], 7]);
  for (const key of ["a1", "a2", "b1"]) records.write(key, "v");
  const [copy, digest] = [new Copy(records), records.digestWith(7)];
  records.write("a2", "longer");
  records.write("a3", "v");
  assertNotEquals(records.digestWith(7), digest);
  assertEquals(summaryOf(copy), [2, 166, [["a2", "v"]], digest]);
  records.write("a2", "v");
  records.write("a3", null);
  assertEquals(summaryOf(records), summaryOf(copy));
});
