/**
 * A number without a unit is accepted with a warning if the user probably meant a larger unit than the default one. For
 * example, `--timeout 5` means 5 ms, but was probably meant as 5 s.
 */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { nodeCommand } from "../../../shell/cli/node.ts";
import { Flags } from "../../../shell/common/command.ts";
import { missingUnits } from "../../../raft/rsm/settings/missing_units.ts";
import { standardOutput } from "../../../shell/common/output.ts";
import { runProgram } from "../../../shell/program.ts";

Deno.test("missing units: a number without a unit gets a warning only if a larger unit was probably meant", () => {
  const cases = {
    upgradeAfter: { doubtful: ["60", "86_400"], clear: ["0", "60s", "60ms", "soon"] },
    backupEvery: { doubtful: ["3600"], clear: ["1h"] },
    lease: { doubtful: ["300"], clear: ["4000", "300ms"] },
    timeout: { doubtful: ["5"], clear: ["500", "5s"] },
    maxRaftState: { doubtful: ["64"], clear: ["64MiB", "100000"] },
  };
  for (const [name, { doubtful, clear }] of Object.entries(cases)) {
    const warned = [...doubtful, ...clear].filter((text) => missingUnits(new Flags({ [name]: text })).length > 0);
    assertEquals(warned, doubtful, name);
  }
});

Deno.test("missing units: every time and size of a node has a warning", () => {
  for (const [definition] of nodeCommand.options) {
    const flag = /^--(\S+) <(?:time|size):/.exec(definition)?.[1];
    // A quota below 1 MiB is an error.
    if (flag === undefined || flag === "quota") continue;
    const name = flag.replace(/-(.)/g, (_, letter) => letter.toUpperCase());
    const warnings = missingUnits(new Flags({ [name]: "5" }));
    assertEquals(warnings.length, 1, `add ${name} to doubts in raft/rsm/settings/missing_units.ts`);
  }
});

Deno.test("missing units: node --check warns about --upgrade-after 60, as a flag or a variable, and accepts it", async () => {
  const directory = await Deno.makeTempDir();
  await using cleanUp = new AsyncDisposableStack();
  cleanUp.defer(() => Deno.remove(directory, { recursive: true }));
  const node = ["node", "--check", "--id=n1", "--listen=127.0.0.1:0", "--peers=n1=127.0.0.1:1", `--data=${directory}`];
  for (const isFlag of [true, false]) {
    const notes: string[] = [];
    const output = { ...standardOutput(), result: () => {}, note: (text: string) => void notes.push(text) };
    const variable = (name: string) => !isFlag && name === "BALSA_UPGRADE_AFTER" ? "60" : undefined;
    const words = isFlag ? [...node, "--upgrade-after", "60"] : node;
    assertEquals(await runProgram(words, output, { variable, readFile: () => "" }), 0, notes.join("\n"));
    assertStringIncludes(
      notes.join("\n"),
      "--upgrade-after 60 has no unit, so it means 60 ms; write 60s or 60ms. Once that time has passed, the upgrade cannot be undone",
    );
  }
});
