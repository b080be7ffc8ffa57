import { assertEquals, assertStringIncludes } from "@std/assert";
import { stub } from "@std/testing/mock";
import { select } from "./selection.ts";
import { heading, line } from "./table.ts";

const run = { failure: null, seconds: 30.1, rpcs: 4488, bytes: 372385, operations: 30 };

for (const columns of [80, 120, 196]) {
  Deno.test(`the labs' table fits a terminal of ${columns} columns, with whole names`, () => {
    using _terminal = stub(Deno.stdout, "isTerminal", () => true);
    using _size = stub(Deno, "consoleSize", () => ({ columns, rows: 24 }));
    const { tests } = select([]);
    const table = [heading(), ...tests.map((test) => line(test, [run]))].join("\n");
    assertEquals(table.split("\n").filter(({ length }) => length > columns), []);
    for (const { name } of tests) assertStringIncludes(table, name);
    assertStringIncludes(table, columns === 196 ? "2026 s/RPCs" : "less -S");
  });
}
