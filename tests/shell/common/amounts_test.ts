/** Tests amounts with units. */
import { assertArrayIncludes, assertEquals, assertThrows } from "@std/assert";
import { bytes, days, mebibytes, milliseconds, readAmount, type Scale } from "../../../shell/common/command.ts";
import { nodeCommand } from "../../../shell/cli/node.ts";
import { nodeFromEnv, NodeOptionsError } from "../../../mod.ts";
import { variableOf } from "../../../raft/internal.ts";
import { UsageError } from "../../../shell/common/failure.ts";

const max = Number.MAX_SAFE_INTEGER;

const amounts: readonly (readonly [text: string, scale: Scale, amount: number])[] = [
  ["500ms", milliseconds, 500],
  ["5s", milliseconds, 5_000],
  ["1.5 s", milliseconds, 1_500],
  ["0.3s", milliseconds, 300],
  ["2m", milliseconds, 120_000],
  ["1H", milliseconds, 3_600_000],
  ["5S", milliseconds, 5_000],
  ["100 mb", bytes, 100_000_000],
  ["1KB", bytes, 1_000],
  ["2gib", bytes, 2 * 1024 ** 3],
  ["90", days, 90],
  ["90d", days, 90],
  ["33_554_432B", bytes, 33_554_432],
  ["100MB", bytes, 100_000_000],
  ["32MiB", bytes, 33_554_432],
  ["32Mi", bytes, 33_554_432],
  ["2GiB", mebibytes, 2 * 1024 ** 3],
];

for (const [text, scale, amount] of amounts) {
  Deno.test(`amount: parses ${text}`, () => {
    assertEquals(readAmount("it", text, scale, 1, max), amount);
  });
}

Deno.test("amount: ambiguous and out-of-range amounts are rejected", () => {
  for (const text of ["", "soon", "-5", "5 years", "5M", "0.5ms", "1e3", "0"]) {
    assertThrows(
      () => readAmount("--timeout", text, milliseconds, 1, max),
      UsageError,
      "write an amount of 1ms or more",
    );
  }
  assertThrows(() => readAmount("--heap", "32M", mebibytes, 1024 ** 2, 1024 ** 3), UsageError, "from 1MiB to 1024MiB");
});

Deno.test("amount: every number but 0 needs its unit", () => {
  for (const scale of [milliseconds, bytes, mebibytes]) {
    for (const text of ["1", "3600", "86_400", "0.5"]) {
      assertThrows(() => readAmount("it", text, scale, 0, max), UsageError, `it ${text}: add a unit`);
    }
    assertEquals(readAmount("it", "0", scale, 0, max), 0);
  }
});

Deno.test("amount: every time and size of a node needs its unit", () => {
  const env = { BALSA_ID: "n1", BALSA_LISTEN: "127.0.0.1:1", BALSA_JOIN: "127.0.0.1:2", BALSA_DATA: "data" };
  const names = nodeCommand.options.flatMap(([flag]) => /^--(?!api)(\S+) <(?:time|size):/.exec(flag)?.[1] ?? []);
  assertArrayIncludes(names, ["upgrade-after", "backup-every", "quota", "max-raft-state"]);
  for (const variable of names.map(variableOf)) {
    const read = () => nodeFromEnv({ ...env, BALSA_BACKUPS: "backups", [variable]: "2000000" });
    assertThrows(read, NodeOptionsError, `${variable} 2000000: add a unit`);
  }
});
