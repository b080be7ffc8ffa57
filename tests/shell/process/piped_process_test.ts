import { assertEquals, assertNotEquals } from "@std/assert";
import { pipeReadsHoldThreads } from "../../../raft/common/platform/operating_system.ts";
import { eachLine, readText } from "../../../raft/common/encoding/text.ts";
import { spawnDeno, spawnWithDenoApi, spawnWithNodeApi } from "../../../shell/process/piped_process.ts";
import { slow } from "../../support/slow.ts";
import { until } from "../../support/until.ts";

const run = (code: string, ...args: string[]) => [
  "run",
  "--no-config",
  "--allow-env=NO_COLOR,PATH",
  `data:text/javascript;base64,${btoa(code)}`,
  ...args,
];
const untilInputEnds = 'console.log("up"); await Deno.stdin.readable.pipeTo(new WritableStream());';

for (const spawn of [spawnWithDenoApi, spawnWithNodeApi]) {
  Deno.test(`${spawn.name}: a process gets its arguments, the environment and no further permission`, async () => {
    const args = ["a b", "é", '{"x":"\\"}', "", "--inspect", "C:\\a\\"];
    const child = spawn(run(
      `const { state } = Deno.permissions.querySync({ name: "read" });
       console.log(JSON.stringify([Deno.args, Deno.env.get("NO_COLOR"), Deno.env.get("PATH"), state, Deno.pid]));
       await Deno.stdin.readable.pipeTo(new WritableStream());
       console.error("last words");
       Deno.exit(3);`,
      ...args,
    ));
    const texts = Promise.all([readText(child.stdout), readText(child.stderr)]);
    await child.closeInput();
    const [output, errors] = await texts;
    assertEquals(JSON.parse(output), [args, "1", Deno.env.get("PATH"), "prompt", child.pid]);
    assertEquals(errors.trimEnd().split("\n").at(-1), "last words");
    assertEquals(await child.exited, 3);
  });

  Deno.test(`${spawn.name}: a killed process fails, and may be killed and closed again`, async () => {
    const child = spawn(run(untilInputEnds));
    const errors = readText(child.stderr);
    for await (const _line of eachLine(child.stdout)) child.kill("SIGKILL");
    assertNotEquals(await child.exited, 0);
    child.kill("SIGTERM");
    await Promise.all([child.closeInput(), errors]);
  });
}

Deno.test("spawnDeno: quiet processes leave threads for file I/O", { ignore: !pipeReadsHoldThreads }, async () => {
  // Each process has two pipes, and the pool has four threads per core.
  const length = 2 * navigator.hardwareConcurrency + 2;
  const children = Array.from({ length }, () => spawnDeno(run(untilInputEnds)));
  let running = 0;
  const outputs = children.map(async ({ stdout, stderr }) => {
    const errors = readText(stderr);
    for await (const _line of eachLine(stdout)) running++;
    await errors;
  });
  try {
    await until("the processes to run", () => running === children.length, { timeoutMs: 30_000 });
    let isDone = false;
    void Deno.stat(".").then(() => isDone = true);
    await until("a file operation", () => isDone);
  } finally {
    for (const child of children) child.kill("SIGKILL");
    await Promise.all([...outputs, ...children.map((child) => child.exited.then(child.closeInput))]);
  }
});

slow.test("spawnDeno: a process prints no colours, although its parent has FORCE_COLOR", async () => {
  const parent = `import { spawnDeno } from "${import.meta.resolve("../../../shell/process/piped_process.ts")}";
    for await (const bytes of spawnDeno(${
      JSON.stringify(run("console.log(1)"))
    }).stdout) Deno.stdout.writeSync(bytes);`;
  const options = { args: ["eval", "--no-config", parent], env: { FORCE_COLOR: "1" } };
  const { stdout } = await new Deno.Command(Deno.execPath(), options).output();
  assertEquals(new TextDecoder().decode(stdout), "1\n");
});
