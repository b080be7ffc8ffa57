/** The file that `deno task build:bundle` builds is self-contained: it starts nodes and runs MapReduce jobs. */
import { assertEquals } from "@std/assert";
import manifest from "../../../deno.json" with { type: "json" };
import { freePorts } from "../../support/free_ports.ts";

Deno.test("deno task build:bundle: the bundled file can start a cluster, open the shell and run a MapReduce job", async () => {
  const directory = await Deno.makeTempDir({ prefix: "balsa-bundle " });
  try {
    const bundle = manifest.tasks["build:bundle"].command.replace("balsa.js", '"$OUTPUT"');
    const made = await new Deno.Command("sh", {
      args: ["-c", bundle],
      cwd: new URL("../../..", import.meta.url),
      env: { OUTPUT: `${directory}/balsa.js` },
    }).output();
    assertEquals(made.code, 0, new TextDecoder().decode(made.stderr));
    const [port] = freePorts(1);
    const shell = new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", "balsa.js", "start", "--port", `${port}`],
      cwd: directory,
      stdin: "piped",
      stdout: "piped",
      stderr: "piped",
    }).spawn();
    const input = shell.stdin.getWriter();
    await input.write(new TextEncoder().encode("put color blue\nappend color -green\nget color\n"));
    await input.close();
    const { code, stdout, stderr } = await shell.output();
    assertEquals([new TextDecoder().decode(stdout), code], ["blue-green\n", 0], new TextDecoder().decode(stderr));
    await Deno.writeTextFile(
      `${directory}/job.js`,
      "export const mapLine = (line) => [{ key: line, value: '1' }]; export const reduce = (key) => key.toUpperCase();",
    );
    await Deno.writeTextFile(`${directory}/in.txt`, "one\n");
    const job = await new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", "balsa.js", "mapreduce", "run", "--job", "job.js", "--input", "in.txt", "--output", "out"]
        .concat("--reduces", "1"),
      cwd: directory,
    }).output();
    assertEquals(job.code, 0, new TextDecoder().decode(job.stderr));
    assertEquals(await Deno.readTextFile(`${directory}/out/mr-out-0`), "one\tONE\n");
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
});
