import { assertEquals } from "@std/assert";
import { neverLoaded, parseLcov, report } from "./report.ts";

Deno.test("coverage: parseLcov reads a report and skips files outside the repository", () => {
  const lcov =
    "SF:/repo/kv/a.ts\nFN:1,f\nDA:1,3\nDA:2,0\nDA:4,10\nend_of_record\nSF:/copy/kv/a.ts\nDA:1,0\nend_of_record\n";
  assertEquals(parseLcov(lcov, "/repo/"), [{ path: "kv/a.ts", lines: 3, uncovered: [2] }]);
});

Deno.test("coverage: all code of a file that was never loaded is uncovered", () => {
  assertEquals(neverLoaded("kv/a.ts", "/**\n * A.\n */\nf();\n\n  // B.\ng();\n").uncovered, [4, 7]);
});

Deno.test("coverage: the minimum applies to each folder separately", () => {
  const files = [
    { path: "kv/a.ts", lines: 100, uncovered: [1, 2, 3, 7, 9] },
    { path: "raft/b.ts", lines: 9_999, uncovered: Array.from({ length: 500 }, (_, at) => at + 1) },
  ];
  assertEquals(report(files, ["kv/"], 95), {
    text: "Uncovered lines\nkv/a.ts: 5 of 100: 1-3 7 9\n\nLine coverage\nkv/: 95.0 % (95 of 100 lines)",
    passes: true,
  });
  const { text, passes } = report(files, ["raft/", "kv/"], 95);
  assertEquals([text.split("\n").at(-2), passes], ["raft/: 94.9 % (9499 of 9999 lines), below 95 %", false]);
  assertEquals(report(files, ["missing/"], 95).passes, false);
});
