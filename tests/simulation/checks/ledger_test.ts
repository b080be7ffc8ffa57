/** The ledger compares what a read returns with the outcomes of the writes. */
import { assertEquals } from "@std/assert";
import { Ledger } from "./ledger.ts";

Deno.test("the ledger detects lost, duplicated and foreign writes", () => {
  const ledger = new Ledger();
  const first = ledger.begin("k", "append");
  const second = ledger.begin("k", "append");
  const third = ledger.begin("k", "append");
  const [a, b, c] = [first, second, third].map((token) => ledger.value(token, 3));
  ledger.end(first, "done");
  ledger.end(second, "unknown");
  assertEquals(ledger.problemOf("k", `${a}`, ledger.ended), null);
  assertEquals(ledger.problemOf("k", `${b}${a}`, ledger.ended), null);
  assertEquals(ledger.problemOf("k", `${a}${c}`, ledger.ended), null);
  assertEquals(ledger.problemOf("k", `${b}`, ledger.ended), `k lacks append ${first}, which was acknowledged`);
  assertEquals(ledger.problemOf("k", `${a}${b}${a}`, ledger.ended), `k holds append ${first} 2 times`);
  assertEquals(ledger.problemOf("other", `${a}`, ledger.ended), `other holds ${first}, which was never written there`);
  assertEquals(
    ledger.problemOf("k", `${b}`, 0),
    null,
    "the missing append was acknowledged while the read was in flight",
  );
  ledger.end(third, "notDone");
  assertEquals(
    ledger.problemOf("k", `${a}${c}`, ledger.ended),
    `k holds append ${third}, which was reported to the client as not applied`,
  );
});
