/** Three real instances of an app without a queue stop together, and one at a time. */
import { assertEquals, assertLess } from "@std/assert";
import { nodeModule, nodeVariables, writeApp } from "../../docs/guide_app.ts";
import { freePorts } from "../../support/free_ports.ts";
import { scaled } from "../../support/scaled.ts";
import { Subprocess } from "../../support/subprocess.ts";

/** SIGUSR2 begins a request of two seconds. At its start, the app prints the fencing token of the election's leader. */
const app = `
  import { setTimeout as sleep } from "node:timers/promises";
  import { clerk, server } from "./balsa.mjs";

  const requests = [];
  async function answer() {
    await sleep(2000);
    console.log("answered", await clerk.increment("orders"));
  }
  Deno.addSignalListener("SIGUSR2", () => {
    requests.push(answer());
    console.log("requested");
  });
  Deno.addSignalListener("SIGTERM", async () => {
    const startMs = performance.now();
    await server.close({ graceMs: 5000, waitFor: Promise.all(requests) });
    console.log("closed", Math.round(performance.now() - startMs));
    Deno.exit();
  });

  const election = clerk.election("scheduler");
  console.log("found", (await election.leader({ timeoutMs: 60_000 }))?.token ?? 0);
  election.run(async ({ signal, token }) => {
    console.log("leads", token);
    await new Promise((resolve) => signal.addEventListener("abort", resolve));
    await sleep(200);
  });`;

/** Returns the numbers that the instances have printed after `word`. */
function printed(instances: Subprocess[], word: string): number[] {
  const pattern = new RegExp(`^${word} (\\d+)$`, "gm");
  return instances.flatMap(({ output }) => [...output.matchAll(pattern)].map(([, number]) => Number(number)));
}

async function start(stack: AsyncDisposableStack, cwd: string, addresses: string[]): Promise<Subprocess[]> {
  const instances = [0, 1, 2].map((at) => {
    const env = { NO_COLOR: "1", ...nodeVariables(at, addresses.slice(0, 3), addresses.slice(3)) };
    return stack.use(new Subprocess([Deno.execPath(), "run", "-A", "app.mjs"], { cwd, env }));
  });
  for (const instance of instances) await instance.prints("found");
  await instances[0].until("an elected leader", () => printed(instances, "leads").length > 0);
  return instances;
}

async function request(instance: Subprocess): Promise<void> {
  instance.signal("SIGUSR2");
  await instance.prints("requested");
}

Deno.test("instances without a queue stop together, and an idle one leaves its busy peers", async () => {
  await using stack = new AsyncDisposableStack();
  const folder = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.remove(path, { recursive: true }));
  writeApp(folder, { "balsa.mjs": nodeModule, "app.mjs": app });
  const addresses = freePorts(6).map((port) => `127.0.0.1:${port}`);

  let instances = await start(stack, folder, addresses);
  for (let round = 1; round <= scaled(20); round++) {
    await request(instances[round % 3]);
    const codes = await Promise.all(instances.map((instance) => instance.stop("SIGTERM")));
    const report = instances.map((instance) => instance.printed).join("\n");
    assertEquals([codes, printed(instances, "answered")], [[0, 0, 0], [round]], report);
    assertLess(Math.max(...printed(instances, "closed")), 5_000, report);

    // A lock that was not released would outlast the restart.
    const formerTokens = printed(instances, "leads");
    instances = await start(stack, folder, addresses);
    assertEquals(printed(instances, "found").filter((token) => formerTokens.includes(token)), [], report);
  }

  const [idle, ...busy] = instances;
  await Promise.all(busy.map(request));
  assertEquals(await idle.stop("SIGTERM"), 0);
  assertEquals(printed(busy, "answered"), []);
  console.log(`The idle instance has left after ${printed([idle], "closed")} ms`);
  for (const instance of busy) await instance.prints("answered");
});
