/** Tests the output of the `upgrade` commands, and the flags that belong to an upgrade. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import type { UpgradeStatus } from "../../../mod.ts";
import { fromArguments, toArguments } from "../../../shell/process/node_settings.ts";
import { LineRunner } from "../../../shell/repl/line_runner.ts";
import { fakeContext } from "../fakes.ts";

Deno.test("upgrade: status names the next step, and finish reports the version", async () => {
  const { context, output, members } = fakeContext();
  const runner = new LineRunner(context);
  const lastLine = async (versions: (number | null)[], more: Partial<UpgradeStatus> = {}) => {
    const listed = versions.map((version, at) => ({ name: `n${at + 1}`, address: `a:${at + 1}`, version }));
    members.upgrade = { clusterVersion: 7, members: listed, isManual: false, remainingMs: null, ...more };
    assertEquals(await runner.run("upgrade status"), 0);
    return output.results.at(-1)?.split("\n").at(-1)?.replace("The cluster uses version 7", "");
  };
  const pending = ", so nodes can still go back.";
  assertEquals(await lastLine([7, 7]), "; no upgrade is pending.");
  assertEquals(await lastLine([7, 6]), ". Next: upgrade n2.");
  assertEquals(await lastLine([8, 7, null]), `${pending} For version 8: upgrade n2, start or remove n3.`);
  assertEquals(await lastLine([8], { isManual: true }), `${pending} To switch to version 8, run: balsa upgrade finish`);
  assertEquals(await lastLine([8], { remainingMs: 3_719_000 }), `${pending} It switches to version 8 in 1 h 1 min.`);
  const far = [
    { name: "n1", address: "a:1", version: 8 },
    { name: "n2", address: "a:2", version: null, isOutOfReach: true },
  ] as const;
  assertEquals(await lastLine([], { members: far, remainingMs: 5_000 }), `${pending} It switches to version 8 in 5 s.`);
  assertStringIncludes(output.results.at(-1) ?? "", "n2 answers the leader, but cannot be reached from here");
  assertEquals(await runner.run("upgrade finish"), 0);
  assertEquals([members.asked, output.results.at(-1)], [["finish"], "The cluster uses version 8"]);
});

Deno.test("upgrade: --upgrade-after never and --quota reach a child process", () => {
  const node = ["--id=n1", "--listen=127.0.0.1:1", "--peers=n1=127.0.0.1:1", "--data=d"];
  const settings = fromArguments(toArguments(fromArguments([...node, "--upgrade-after=never", "--quota=100MiB"])));
  assertEquals([settings.upgradeAfterMs, settings.quotaBytes], [Infinity, 100 * 2 ** 20]);
});
