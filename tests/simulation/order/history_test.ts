import { assertEquals } from "@std/assert";
import { type EndedCall, problemOf, type Step } from "./history.ts";

const call = (step: Step, outcome: EndedCall["outcome"] = "done"): EndedCall => ({ name: "", outcome, steps: [step] });
const put = (token: string, outcome?: EndedCall["outcome"]) => call({ kind: "put", key: "k", token }, outcome);
const append = (token: string, outcome?: EndedCall["outcome"]) => call({ kind: "append", key: "k", token }, outcome);
const read = (value: string, mayLag = false) => call({ kind: "read", key: "k", value, mayLag });
const count = (count: number) => call({ kind: "count", keys: ["k"], count });
const pending = (range: EndedCall, callsMeanwhile: number): EndedCall => ({ ...range, callsMeanwhile });
const deletePrefix: EndedCall = { ...call({ kind: "delete", key: "k" }), followsRanges: true };

Deno.test("the check of the order exempts only failed writes, pending ranges, and stale reads in an outage", () => {
  const histories: Record<string, readonly [isValid: boolean, ...EndedCall[]]> = {
    "in order": [true, put("1"), append("2"), read("1;2;"), count(1)],
    "a read overtakes a write": [false, put("1"), append("2"), read("1;")],
    "a write overtakes a read": [false, put("1"), read("1;2;"), append("2")],
    "a write overtakes a write": [false, append("1"), append("2"), read("2;1;")],
    "a count overtakes a write": [false, put("1"), count(0)],
    "a write overtakes a range": [true, put("1"), pending(read("1;2;"), 2), append("2"), append("3")],
    "a write overtakes a count": [true, pending(count(1), 1), put("1")],
    "a range overtakes a write": [false, put("1"), append("2"), pending(read("1;"), 1), append("3")],
    "a range skips a later write": [false, put("1"), pending(read("1;3;"), 2), append("2"), append("3")],
    "a range sees a write after its end": [false, pending(read("2;"), 1), put("1"), put("2")],
    "deletePrefix overtakes a range": [false, put("1"), pending(read(""), 1), deletePrefix],
    "deletePrefix overtakes a count": [false, put("1"), pending(count(0), 1), deletePrefix],
    "a refused write is found": [false, put("1", "notDone"), read("1;")],
    "an unknown append comes late": [true, append("1", "unknown"), append("2"), read("2;1;")],
    "an unknown put comes late": [true, put("1", "unknown"), append("2"), append("3"), read("1;3;")],
    "an unknown put excuses no gap": [false, put("1", "unknown"), append("2"), append("3"), read("1;2;")],
    "a stale read lags": [true, put("1"), put("2"), read("1;", true)],
    "a stale read is ahead": [false, read("1;", true), put("1")],
  };
  for (const [name, [isValid, ...calls]] of Object.entries(histories)) {
    assertEquals(problemOf(calls) === null, isValid, name);
  }
});
