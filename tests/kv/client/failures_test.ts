/** How a Clerk reports replies of the wrong kind, a lack of space, aborted signals and lost watch history. */
import { assertEquals, assertThrows } from "@std/assert";
import { ClerkError } from "../../../kv/client/errors.ts";
import { expectAnswer, putIfVersionResult, readResult } from "../../../kv/client/results.ts";
import { readWatched } from "../../../kv/client/watches/watch_snapshot.ts";
import { outcomeShape } from "../../../kv/state/outcome_encoding.ts";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { decodeCbor } from "../../../raft/common/encoding/cbor.ts";
import { doneToCbor } from "../../../raft/wire/reply.ts";
import { assertCode } from "../assert_code.ts";
import { FakeCluster, operationsIn } from "../fake_cluster.ts";

Deno.test("clerk: a result or an answer of the wrong kind is an error, not a value", () => {
  const operation = { kind: "putIfVersion", key: "k", value: "v", version: 1 } as const;
  const leases = { kind: "leases", leases: [] } as const;
  const cases = [
    [() => putIfVersionResult({ kind: "lockNotHeld" }, operation, true), "unexpected result of kind lockNotHeld"],
    [() => readResult(leases), "unexpected answer of kind leases"],
    [() => expectAnswer("range", leases), "expected an answer of kind range"],
    [() => expectAnswer("range", { value: "", version: 0 }), "expected an answer of kind range"],
  ] as const;
  for (const [convert, text] of cases) assertEquals(assertThrows(convert, ClerkError, text).code, "invalid");
});

Deno.test("clerk: putOpenKvEntries reports a refused write as storeFull, and does not retry it", async () => {
  await using cluster = await FakeCluster.start(1);
  await using clerk = cluster.clerk();
  const result = new CborWriter();
  outcomeShape.write(result, { kind: "refused", message: "The database is full" });
  const body = doneToCbor([decodeCbor(result.finish())]);
  cluster.script = (seen) => operationsIn(seen).length > 0 ? { kind: "replyRaw", body } : { kind: "serve" };
  const entry = { key: "k", data: Uint8Array.of(1), encoding: "bytes", expiresAtMs: 0 } as const;
  await assertCode(clerk.putOpenKvEntries([entry]), "storeFull", "The database is full");
  assertEquals(cluster.writesSeen().length, 1);
});

Deno.test("clerk: a signal that is already aborted closes a new Clerk, and aborts a status request", async () => {
  await using cluster = await FakeCluster.start(1);
  const signal = AbortSignal.abort();
  await using closed = cluster.clerk({ signal });
  await assertCode(closed.put("k", "v"), "closed");
  await using clerk = cluster.clerk();
  await assertCode(clerk.status(cluster.addresses[0] ?? "", { signal }), "aborted", "Cannot get the status");
  assertEquals(cluster.seen, []);
});

Deno.test("clerk: a write that is refused for a full disk until its timeout fails with diskFull", async () => {
  await using cluster = await FakeCluster.start(1);
  await using clerk = cluster.clerk();
  const reply = { kind: "diskFull", message: "no space" } as const;
  cluster.script = (seen) => operationsIn(seen).length > 0 ? { kind: "refuse", reply } : { kind: "serve" };
  await assertCode(cluster.after(1_000, clerk.put("k", "v", { timeoutMs: 300 })), "diskFull", "disk is full");
  assertEquals(cluster.value("k"), "");
});

Deno.test("watch: reading the keys gives up after five attempts if the changes between pages are compacted", async () => {
  let index = 0;
  const read = readWatched(
    () => Promise.resolve({ kind: "compacted", firstIndex: index + 1 }),
    ({ cursor }) => Promise.resolve({ entries: [], cursor: cursor === null ? "next" : null, index: ++index }),
    { key: "", isPrefix: true },
    new AbortController().signal,
  );
  await assertCode(read, "timeout", "change faster than they can be read");
  assertEquals(index, 10, "each attempt reads two pages");
});
