import { assertThrows } from "@std/assert";
import { maxKeyBytes, maxValueBytes } from "../../../kv/limits.ts";
import { ImportLimits } from "../../../shell/commands/import/limits.ts";
import { CommandFailed } from "../../../shell/common/failure.ts";
import { slow } from "../../support/slow.ts";

function check(text: string): void {
  const limits = new ImportLimits();
  const bytes = new TextEncoder().encode(text);
  for (let at = 0; at < bytes.length; at += 999) limits.check(bytes.subarray(at, at + 999), 1);
}

slow.test("import: an endless line is refused before the input ends", () => {
  for (const text of ["\0".repeat(6_400_000), '"a",'.repeat(1_600_000), `\n{"key":"${'\\"'.repeat(3_200_000)}`]) {
    assertThrows(() => check(text), CommandFailed, "its value does not end");
  }
});

slow.test("import: the largest values and a whole store in one line are within the limits", () => {
  check(`${"k".repeat(maxKeyBytes)},"${'""'.repeat(maxValueBytes)}"\r\n`);
  check("a,1\r".repeat(300_000));
  check(JSON.stringify({ key: "\\", value: "\0".repeat(maxValueBytes) }));
  check(JSON.stringify(Array(7_000).fill({ key: "k", value: "v".repeat(1_000) })));
});
