/**
 * Checks that nodes run with the variable that makes a busy Deno read its sockets.
 *
 * @module
 */
import { assertEquals, assertMatch } from "@std/assert";
import { freePorts } from "../../support/free_ports.ts";
import { Subprocess } from "../../support/subprocess.ts";

const root = new URL("../../../", import.meta.url);
const variable = "DENO_TOKIO_EVENT_INTERVAL";

/** Returns the variable's value in each descendant of a process that has no children. */
function valuesUnder(pid: string): (string | undefined)[] {
  const { stdout } = new Deno.Command("sh", { args: ["-c", `cat /proc/${pid}/task/*/children`] }).outputSync();
  const children = new TextDecoder().decode(stdout).match(/\d+/g);
  if (children !== null) return children.flatMap(valuesUnder);
  const assignments = Deno.readTextFileSync(`/proc/${pid}/environ`).split("\0");
  return [assignments.find((text) => text.startsWith(`${variable}=`))?.split("=")[1]];
}

for (const [task, nodes] of [["node", 1], ["start", 3]] as const) {
  for (const own of [null, "4"]) {
    Deno.test(`deno task ${task} ${own === null ? "sets" : "keeps the user's"} ${variable}`, async () => {
      await using stack = new AsyncDisposableStack();
      const directory = await Deno.makeTempDir();
      stack.defer(() => Deno.remove(directory, { recursive: true }));
      const [port] = freePorts(nodes);
      const setting = own === null ? ["-u", variable] : [`${variable}=${own}`];
      const flags = task === "node" ? ["--listen", `127.0.0.1:${port}`] : ["--port", `${port}`];
      const words = ["env", ...setting, Deno.execPath(), "task", "-q", task, "--data", directory, ...flags];
      const program = stack.use(new Subprocess(words, { cwd: root, stdin: "piped" }));
      stack.defer(async () => void await program.stop("SIGTERM"));
      await program.process.stdin.getWriter().write(new TextEncoder().encode("put state listening\nget state\n"));
      await program.prints("listening");
      assertEquals(valuesUnder(`${program.process.pid}`), Array(nodes).fill(own ?? "1"));
    });
  }
}

Deno.test("a shell that may not read the variable leaves it alone", async () => {
  const script = `import { nodeEnvironment } from "${new URL("shell/process/node_settings.ts", root)}";
    console.log(JSON.stringify(nodeEnvironment()));`;
  await using program = new Subprocess([Deno.execPath(), "run", "--no-config", "-"], { stdin: "piped" });
  await new Blob([script]).stream().pipeTo(program.process.stdin);
  assertEquals([await program.exit(), program.printed], [0, "{}\n"]);
});

Deno.test("the deployment files set the variable", async () => {
  for (const file of ["deploy.md", "deploy/Dockerfile", "deploy/balsa.service"]) {
    const text = await Deno.readTextFile(new URL(`docs/${file}`, root));
    assertMatch(text, new RegExp(`^(?:ENV |Environment=)?${variable}=1\\s`, "m"));
  }
});
