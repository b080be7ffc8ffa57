/** A program that holds a lock finishes its shutdown after it has closed a server without a port. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { Subprocess } from "../../support/subprocess.ts";

const prelude = `
  import { once } from "node:events";
  import { setTimeout } from "node:timers/promises";
  import { KvServer } from ${JSON.stringify(import.meta.resolve("../../../mod.ts"))};
  const server = await KvServer.start({ dataDir: "data", listen: "none" });
  const clerk = server.clerk();
  const hourMs = 3_600_000;
  const sleep = ({ signal }) => setTimeout(hourMs, null, { signal });

  /** Runs work under a lock, a lease and a leadership, and closes the server. Returns the three promises. */
  async function closeDuring(work, leaseMs) {
    const leads = Promise.withResolvers();
    const lead = async () => await clerk.election("e", { leaseMs }).lead((held) => (leads.resolve(), work(held)));
    const running = [work(await clerk.lock("l", { leaseMs })), work(await clerk.lease({ ttlMs: leaseMs })), lead()];
    await leads.promise;
    await server.close();
    return running;
  }`;
const finish = 'console.log("finished");';
const flushAndExit = `await setTimeout(500); ${finish} process.exit(0);`;

const programs: Record<string, string> = {
  "exits when it loses a lock, and releases it first": `
    const held = await clerk.lock("l");
    held.signal.addEventListener("abort", () => process.exit(1));
    await held.release(); await server.close(); ${flushAndExit}`,
  "does not catch the abort of lead()": `
    const leads = Promise.withResolvers();
    clerk.election("e").lead((lead) => (leads.resolve(), sleep(lead)));
    await leads.promise; await server.close(); ${flushAndExit}`,
  "only waits for the signal": `
    await Promise.all(await closeDuring(({ signal }) => once(signal, "abort"), hourMs)); ${finish}`,
  "waits for work that sleeps": `
    await Promise.all(await closeDuring((held) => sleep(held).catch(() => {}), hourMs)); ${finish}`,
  "releases a lock, and then waits for its work": `
    const held = await clerk.lock("l", { leaseMs: hourMs });
    const work = sleep(held).catch(() => {});
    await server.close(); await held.release(); await work; ${finish}`,
  "asks for a lock just before the close": `
    await clerk.put("k", "v");
    clerk.lock("l", { leaseMs: hourMs }).then(async ({ signal }) => {
      while (!signal.aborted) await clerk.increment("rounds", 1, { signal });
    });
    await server.close(); ${finish}`,
  "opens the directory again when it loses a lock": `
    const { signal } = await clerk.lock("l");
    await clerk.put("k", "x".repeat(500_000)); // The close then takes a while, to save a spare snapshot.
    const restart = once(signal, "abort").then(() => KvServer.start({ dataDir: "data", listen: "none" }));
    await server.close(); await (await restart).close(); ${finish}`,
  "ignores the signal": `await clerk.lock("l", { leaseMs: hourMs }); await server.close(); ${finish}`,
};

/** Runs `program` after the prelude, in a directory of its own, until it exits. */
async function run(program: string): Promise<{ code: number | null; output: string; printed: string }> {
  using stack = new DisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  Deno.writeTextFileSync(`${cwd}/app.mjs`, prelude + program);
  await using app = new Subprocess([Deno.execPath(), "run", "-A", "--no-config", "app.mjs"], { cwd });
  return { code: await app.exit(), output: app.output, printed: app.printed };
}

for (const [name, program] of Object.entries(programs)) {
  Deno.test(`shutdown: a program that ${name} finishes with code 0`, async () => {
    const { code, output, printed } = await run(program);
    assertEquals([code, output], [0, "finished\n"], printed);
  });
}

Deno.test("shutdown: closing the server does not hide an uncaught error in the work of lead()", async () => {
  const { code, printed } = await run(`
    const leads = Promise.withResolvers();
    clerk.election("e").lead(async ({ signal }) => {
      leads.resolve();
      await once(signal, "abort");
      throw new TypeError("the cleanup fails");
    });
    await leads.promise; await server.close();`);
  assertEquals(code, 1, printed);
  assertStringIncludes(printed, "TypeError: the cleanup fails");
});
