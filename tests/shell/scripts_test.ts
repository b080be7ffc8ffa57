/** Tests the cases in which the shell cannot start its child processes, and the entry point of a node. */
import { assertEquals, assertStringIncludes, assertThrows } from "@std/assert";
import { relative } from "node:path";
import { fileURLToPath } from "node:url";
import { CommandFailed } from "../../shell/common/failure.ts";
import { checkCommandLine } from "../../shell/mapreduce/settings.ts";
import { fromArguments, nodeCommandLine } from "../../shell/process/node_settings.ts";
import { testNeeding } from "../support/requirements.ts";
import { slow } from "../support/slow.ts";
import { Subprocess } from "../support/subprocess.ts";

testNeeding("a POSIX system")("a process with few permissions is not started on /dev/shm", () => {
  const job = (directory: string) =>
    checkCommandLine("file:///job.ts", { read: [], write: [directory], importHosts: [] });
  const node = (directory: string) => nodeCommandLine(fromArguments(["--data", directory]));
  for (const commandLine of [job, node]) {
    assertThrows(() => commandLine("/dev/shm/out"), CommandFailed, "a tmpfs that is mounted outside /dev");
    assertThrows(() => commandLine(relative(".", "/dev/shm/out")), CommandFailed);
    commandLine("/srv/dev/shm/out");
  }
});

slow.test("a compiled shell says that it needs Deno to start a process", async () => {
  const program = `Object.defineProperty(Deno, "build", { value: { ...Deno.build, standalone: true } });
    const { spawnDeno } = await import("${new URL("../../shell/process/piped_process.ts", import.meta.url)}");
    spawnDeno(["--version"]);`;
  await using shell = new Subprocess([Deno.execPath(), "eval", "--no-config", program]);
  assertEquals(await shell.exit(), 1);
  assertStringIncludes(shell.printed, "this command needs Deno");
});

slow.test("the entry point of a node prints its help without a permission or a package", async () => {
  for (const file of ["node.ts", "node_process.ts"]) {
    const path = fileURLToPath(new URL(`../../shell/${file}`, import.meta.url));
    await using node = new Subprocess([
      Deno.execPath(),
      "run",
      "--no-config",
      "--no-remote",
      "--no-npm",
      path,
      "--help",
    ]);
    assertEquals(await node.exit(), 0, node.printed);
    for (const flag of ["--data <directory>\n", "--quota <size>\n", "--insecure\n"]) {
      assertStringIncludes(node.output, flag);
    }
  }
});
