/** SIGTERM ends a program that embeds a node and exports a `fetch` handler, however it was started. */
import { assertEquals } from "@std/assert";
import { freePorts } from "../support/free_ports.ts";
import { until } from "../support/until.ts";
import { Program } from "./program.ts";

const program = `
  import { replicate } from "${import.meta.resolve("../../mod.ts")}";
  const listen = "127.0.0.1:0";
  const node = await replicate({
    id: "n1", listen, peers: { n1: listen }, dataDir: "data",
    state: () => ({ visits: 0 }), commands: { visit: (state) => ++state.visits },
  });
  const { addSignalListener } = Deno;
  Deno.addSignalListener = (...values) => {
    addSignalListener(...values);
    if (new Error().stack.includes("host_process")) console.log("Balsa listens");
  };
  const app = { fetch: async () => Response.json(await node.call.visit()) };
  if (Deno.args[0] !== "none") {
    const web = Deno.serve({ hostname: "127.0.0.1", port: Number(Deno.env.get("PORT")) }, app.fetch);
    if (Deno.args[0] === "stopped") addSignalListener("SIGTERM", () => web.shutdown());
  }
  export default app;`;

for (
  const [subcommand, server, code] of [["run", "running", 143], ["run", "stopped", 0], ["serve", "none", 0]] as const
) {
  for (const permissions of ["-A", "-RWNES"]) {
    Deno.test(`SIGTERM ends a web app under deno ${subcommand} ${permissions}; its own server: ${server}`, async () => {
      using stack = new DisposableStack();
      const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
      await Deno.writeTextFile(`${cwd}/main.js`, program);
      const PORT = String(freePorts(1)[0]);
      const flags = subcommand === "serve" ? ["--host=127.0.0.1", `--port=${PORT}`] : [];
      await using app = new Program(
        [Deno.execPath(), subcommand, permissions, ...flags, "main.js", server, "serve"],
        cwd,
        {
          PORT,
        },
      );
      await app.listens();
      assertEquals((await app.fetch("/")).text, "1");
      await until(() => app.output.includes("Balsa listens"));
      assertEquals(await app.stop("SIGTERM"), code, app.output);
    });
  }
}
