import { assertEquals } from "@std/assert";
import { type EndedCall, problemOf, type Step } from "./history.ts";

const call = (step: Step, outcome: EndedCall["outcome"] = "done"): EndedCall => ({ name: "", outcome, steps: [step] });
const put = (token: string, outcome?: EndedCall["outcome"]) => call({ kind: "put", key: "k", token }, outcome);
const append = (token: string, outcome?: EndedCall["outcome"]) => call({ kind: "append", key: "k", token }, outcome);
const read = (value: string, mayLag = false) => call({ kind: "read", key: "k", value, mayLag });
const count = (count: number) => call({ kind: "count", keys: ["k"], count });

Deno.test("the check of the order exempts only failed writes, and stale reads in an outage", () => {
  const histories: Record<string, readonly [isValid: boolean, ...EndedCall[]]> = {
    "in order": [true, put("1"), append("2"), read("1;2;"), count(1)],
    "a read overtakes a write": [false, put("1"), append("2"), read("1;")],
    "a write overtakes a read": [false, put("1"), read("1;2;"), append("2")],
    "a write overtakes a write": [false, append("1"), append("2"), read("2;1;")],
    "a count overtakes a write": [false, put("1"), count(0)],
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
