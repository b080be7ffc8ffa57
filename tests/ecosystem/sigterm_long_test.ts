/** SIGTERM ends a program that embeds a node and exports a `fetch` handler, however it was started. */
import { assertEquals } from "@std/assert";
import { freePorts } from "../support/free_ports.ts";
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
      await app.prints("Balsa listens");
      assertEquals(await app.stop("SIGTERM"), code, app.printed);
    });
  }
}

/** Its request ends 6 s after it began, which is later than Balsa would repeat a signal. */
const draining = `
  import process from "node:process";
  import { replicate } from "${import.meta.resolve("../../mod.ts")}";
  const { addSignalListener } = Deno;
  const listening = Promise.withResolvers();
  Deno.addSignalListener = (...values) => {
    addSignalListener(...values);
    if (new Error().stack.includes("host_process")) listening.resolve();
  };
  const app = {
    async fetch() {
      await listening.promise;
      if (Deno.args[0] === "late") drainOnSigterm();
      Deno.kill(Deno.pid, "SIGTERM");
      await new Promise((resolve) => setTimeout(resolve, 6000));
      return new Response("drained");
    },
  };
  const port = Number(Deno.env.get("PORT"));
  const web = Deno.args[0] === "none" ? null : Deno.serve({ hostname: "127.0.0.1", port }, app.fetch);
  const drainOnSigterm = () => process.once("SIGTERM", () => web.shutdown());
  if (Deno.args[0] === "early") drainOnSigterm();
  const listen = "127.0.0.1:0";
  await replicate({ id: "n1", listen, peers: { n1: listen }, dataDir: "data", state: () => ({}), commands: {} });
  export default app;`;

for (const [subcommand, listener] of [["run", "early"], ["run", "late"], ["serve", "none"]] as const) {
  Deno.test(`a long drain is not cut short under deno ${subcommand}; its own listener: ${listener}`, async () => {
    using stack = new DisposableStack();
    const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
    await Deno.writeTextFile(`${cwd}/main.js`, draining);
    const PORT = String(freePorts(1)[0]);
    const flags = subcommand === "serve" ? ["--host=127.0.0.1", `--port=${PORT}`] : [];
    const command = [Deno.execPath(), subcommand, "-RWNES", "--allow-run", ...flags, "main.js", listener];
    await using app = new Program(command, cwd, { PORT });
    await app.listens();
    assertEquals((await app.fetch("/")).text, "drained");
    await app.succeeds();
  });
}

Deno.test("SIGTERM ends a web app whose earlier listener cleans up and sends the signal again", async () => {
  using stack = new DisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  // The npm package signal-exit does this.
  const cleanup = `
    import process from "node:process";
    process.once("SIGTERM", () => process.kill(process.pid, "SIGTERM"));`;
  await Deno.writeTextFile(`${cwd}/main.js`, cleanup + program);
  await using app = new Program([Deno.execPath(), "run", "-A", "main.js", "running"], cwd, { PORT: "0" });
  await app.prints("Balsa listens");
  assertEquals(await app.stop("SIGTERM"), 143, app.printed);
});
