/** Stops and replaces the guides' web apps, on real processes under load. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { isDeepStrictEqual } from "node:util";
import { Clerk, replicate } from "../../mod.ts";
import { freePorts } from "../support/free_ports.ts";
import { Subprocess } from "../support/subprocess.ts";
import { until } from "../support/until.ts";
import { writeApp } from "./guide_app.ts";
import { blockOf } from "./guide_blocks.ts";
import { Load } from "./load.ts";

/** Writes a program to a new folder, and returns a function that runs it with Deno and waits for its port. */
function install(stack: AsyncDisposableStack, files: Record<string, string>) {
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.remove(path, { recursive: true }));
  writeApp(cwd, files);
  return async (port: number, ...args: string[]): Promise<Subprocess> => {
    const app = stack.use(new Subprocess([Deno.execPath(), ...args], { cwd, env: { PORT: `${port}` } }));
    await app.until("its port", () => isOpen(port));
    return app;
  };
}

function isOpen(port: number): Promise<boolean> {
  return Deno.connect({ hostname: "127.0.0.1", port }).then((socket) => socket.close()).then(() => true, () => false);
}

async function visit(port: number): Promise<number> {
  return (await (await fetch(`http://127.0.0.1:${port}`)).json()).visits;
}

Deno.test("overlap.mjs: deploys fail no request, and a waiting process can be stopped", async () => {
  await using stack = new AsyncDisposableStack();
  const [nodePort, first = 0, cancelled = 0, ...later] = freePorts(5);
  const run = install(stack, { "app.mjs": blockOf("frameworks", "overlap.mjs").replace("7001", `${nodePort}`) });
  const start = async (port: number) => {
    const app = await run(port, "run", "-qA", "app.mjs");
    const load = stack.use(new Load(() => visit(port)));
    await app.until("requests", () => load.acknowledged > 20);
    return { app, load };
  };
  let visits = 0;
  const stop = async ({ app, load }: { app: Subprocess; load: Load }): Promise<void> => {
    await load[Symbol.asyncDispose]();
    assertEquals([await app.stop("SIGTERM"), load.failures], [0, []], app.printed);
    visits += load.acknowledged;
  };
  let old = await start(first);
  await stop(await start(cancelled));
  for (const port of later) {
    const next = await start(port);
    await stop(old);
    old = next;
  }
  await old.load[Symbol.asyncDispose]();
  const counted = await visit(later.at(-1)!);
  await stop(old);
  assertEquals(counted, visits + 1);
});

Deno.test("served.mjs: a request for another path stores nothing", async () => {
  await using stack = new AsyncDisposableStack();
  const [nodePort, port = 0] = freePorts(2);
  const listen = `127.0.0.1:${nodePort}`;
  const run = install(stack, {
    "balsa.mjs": blockOf("frameworks", "balsa.mjs").replace("dataDir", `listen: "${listen}", dataDir`),
    "app.mjs": blockOf("frameworks", "served.mjs"),
  });
  await run(port, "serve", "-qA", "--host=127.0.0.1", `--port=${port}`, "app.mjs");
  await (await fetch(`http://127.0.0.1:${port}/robots.txt`)).text();
  assertEquals(await stack.use(new Clerk([listen])).count(), 0);
});

Deno.test("flags.mjs: instances start one after another, and serve what the guide says in an outage", async () => {
  await using stack = new AsyncDisposableStack();
  const [first = 0, second = 0, third = 0, ...nodePorts] = freePorts(6);
  const peers = Object.fromEntries(
    [first, second, third].map((port, at) => [`n${port}`, `127.0.0.1:${nodePorts[at]}`]),
  );
  const node = `id, listen: peers[id], peers, dataDir: id`;
  const run = install(stack, {
    "balsa.mjs": `const id = "n" + Deno.env.get("PORT"), peers = ${JSON.stringify(peers)};\n` +
      blockOf("frameworks", "balsa.mjs").replace('dataDir: "./data/web"', node)
        .replace("clerk()", "clerk({ timeoutMs: 200 })"),
    // The added call shows when a mirror with the Clerk's timeout would have failed.
    "app.mjs": `${blockOf("frameworks", "flags.mjs")}
      import { server } from "./balsa.mjs";
      import { serve } from "./serve.mjs";
      const web = serve(() => Response.json({ newCheckout: isOn("newCheckout"), isStale: flags?.isStale ?? true }));
      ${/^Deno\.addSignalListener[^]*/m.exec(blockOf("frameworks", "scores.mjs"))![0]}
      clerk.get("a").catch(() => console.log("a call timed out"));`,
  });
  const start = (port: number): Promise<Subprocess> => run(port, "run", "-qA", "app.mjs");
  const served = async (port: number): Promise<unknown> => await (await fetch(`http://127.0.0.1:${port}`)).json();
  const follows = (port: number, newCheckout: boolean): Promise<void> =>
    until(
      `newCheckout to be ${newCheckout}`,
      async () => isDeepStrictEqual(await served(port), { newCheckout, isStale: false }),
    );
  const defaults = { newCheckout: false, isStale: true };

  const early = await start(first);
  await early.prints("a call timed out");
  assertEquals(await served(first), defaults);
  const others = [await start(second), await start(third)];
  await using clerk = new Clerk(Object.values(peers), { timeoutMs: 60_000 });
  await clerk.put("flags/newCheckout", "true");
  for (const port of [first, second, third]) await follows(port, true);

  for (const app of others) await app.stop("SIGKILL");
  await early.prints("The flags are stale");
  assertEquals(await served(first), { newCheckout: true, isStale: true });
  const returned = await start(second);
  await clerk.put("flags/newCheckout", "false");
  await follows(first, false);
  await clerk.put("flags/newCheckout", "true");

  await returned.stop("SIGKILL");
  assertEquals(await early.stop("SIGTERM"), 0, early.printed);
  const restarted = await start(first);
  await restarted.prints("a call timed out");
  assertEquals(await served(first), defaults);
  assertEquals(await restarted.stop("SIGTERM"), 0, restarted.printed);
});

Deno.test("live.ts: a closed tab stops following, and SIGTERM ends the other streams", async () => {
  await using stack = new AsyncDisposableStack();
  const [nodePort, port = 0] = freePorts(2);
  const bank = stack.use(
    await replicate({
      dataDir: stack.adopt(Deno.makeTempDirSync(), (path) => Deno.remove(path, { recursive: true })),
      listen: `127.0.0.1:${nodePort}`,
      state: () => ({ transfers: 0 }),
      commands: { transfer: (state) => ++state.transfers },
    }),
  );
  const spy = `
    const { follow } = client;
    client.follow = (...args) => {
      const answers = follow(...args);
      const end = answers.return.bind(answers);
      return Object.assign(answers, { return: () => end().finally(() => console.log("unfollowed")) });
    };`;
  const program = blockOf("replicate", "live.ts").replace(
    /\["127.*"\]|8000/g,
    (found) => found === "8000" ? `${port}` : `["127.0.0.1:${nodePort}"]`,
  );
  const app = await install(stack, { "app.ts": program + spy })(port, "run", "-qA", "app.ts");
  const open = (): Promise<Response> => fetch(`http://127.0.0.1:${port}`);
  const tab = (await open()).body!.getReader();
  await tab.read();
  await tab.cancel();
  await app.prints("unfollowed");

  const streams = (await Promise.all(Array.from({ length: 8 }, open))).map((response) => response.text());
  await using load = new Load(() => bank.call.transfer());
  await until("transfers", () => load.acknowledged > 100);
  assertEquals(await app.stop("SIGTERM"), 0, app.printed);
  for (const text of await Promise.all(streams)) assertStringIncludes(text, "data: ");
});
