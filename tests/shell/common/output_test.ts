import { assertEquals, assertStringIncludes } from "@std/assert";
import { stub } from "@std/testing/mock";
import { jsonLine, type NodeEvent, textLine } from "../../../raft/common/monitoring/events.ts";
import { standardOutput } from "../../../shell/common/output.ts";

const text = "é\u009b2J\u202e\u2066\u200f";
const escaped = "é\\u009b2J\\u202e\\u2066\u200f";

Deno.test("output: C1 controls and bidirectional overrides are escaped for a terminal, and unchanged for a pipe", () => {
  for (const [stream, method] of [[Deno.stdout, "result"], [Deno.stderr, "note"]] as const) {
    for (const isTerminal of [true, false]) {
      let written = "";
      using _terminal = stub(stream, "isTerminal", () => isTerminal);
      using _write = stub(stream, "writeSync", (bytes: Uint8Array) => {
        written += new TextDecoder().decode(bytes);
        return bytes.length;
      });
      standardOutput()[method](text);
      assertEquals(written, `${isTerminal ? escaped : text}\n`);
    }
  }
});

Deno.test("output: C1 controls and bidirectional overrides are escaped in a node's log", () => {
  const event: NodeEvent = { timeMs: 0, level: "info", node: "n1", event: "listening", message: text, count: 1 };
  assertStringIncludes(textLine(event), escaped);
  assertStringIncludes(jsonLine(event), escaped);
  assertEquals(JSON.parse(jsonLine(event)).message, text);
});
