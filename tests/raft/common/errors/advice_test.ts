/** The commands in advice can be pasted into a shell. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { joinAdvice, rejoinAdvice, saveAdvice, shellWord } from "../../../../raft/common/errors/advice.ts";

Deno.test("advice: a path is quoted if a shell would change it", () => {
  assertEquals(["./data/n1", "a b", "it's", "$x"].map(shellWord), ["./data/n1", "'a b'", `'it'\\''s'`, "'$x'"]);
});

Deno.test("advice: a directory moves beside itself, and its node joins", () => {
  assertStringIncludes(rejoinAdvice({ name: "n1", directory: "data/", clusterId: "c" }), "`mv data/ data.old-c`");
  assertStringIncludes(
    rejoinAdvice({ name: "n1" }, "a:1"),
    "`mv DIR DIR.old`. Start n1 with an empty directory, and with `--join a:1`",
  );
  assertStringIncludes(joinAdvice("n1"), "`--join HOST:PORT`");
});

Deno.test("advice: only a store's keys can be exported", () => {
  const exports = (machineKind?: string): boolean => saveAdvice({ name: "n1", machineKind }).includes("disk export");
  assertEquals(["store", "group", undefined, "program"].map(exports), [true, true, true, false]);
});
