import { assertEquals, assertRejects } from "@std/assert";
import { join } from "node:path";
import { CommandFailed } from "../../../shell/common/failure.ts";
import { Child } from "../../../shell/process/child.ts";

const run = (code: string) => ["run", "--no-config", "--allow-run", `data:text/javascript;base64,${btoa(code)}`];

Deno.test("Child: error lines that arrive after the exit still reach the failure and the log", async () => {
  const directory = Deno.makeTempDirSync();
  using _cleanup = { [Symbol.dispose]: () => Deno.removeSync(directory, { recursive: true }) };
  // An exit can overtake the output in a pipe. To force that order, a second process shares the pipe, and writes once
  // the first has exited.
  const late = run('await Deno.stdin.readable.pipeTo(new WritableStream()); console.error("last words");');
  const args = run(
    `const options = { args: ${JSON.stringify(late)}, stdin: "piped", detached: true };
     new Deno.Command(Deno.execPath(), options).spawn().unref();
     Deno.exit(2);`,
  );
  const child = new Child({ settings: null, args, logFile: join(directory, "log") });
  await assertRejects(() => child.listening, CommandFailed, "last words");
  assertEquals(await child.ended, 2);
  assertEquals(Deno.readTextFileSync(child.logFile).trimEnd().split("\n").at(-1), "last words");
});
