/** A program that holds a lock finishes its shutdown after it has closed a server without a port. */
import { assertEquals } from "@std/assert";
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
  "does not catch the abort": `await closeDuring(sleep, hourMs); ${flushAndExit}`,
  "exits when it loses a lock": `
    await closeDuring(({ signal }) => once(signal, "abort").then(() => process.exit(1)), hourMs); ${flushAndExit}`,
  "only waits for the signal": `
    await Promise.all(await closeDuring(({ signal }) => once(signal, "abort"), 2_000)); ${finish}`,
  "waits for work that sleeps": `
    await Promise.all(await closeDuring((held) => sleep(held).catch(() => {}), 2_000)); ${finish}`,
  "releases a lock, and then waits for its work": `
    const held = await clerk.lock("l", { leaseMs: 1_000 });
    const work = sleep(held).catch(() => {});
    await server.close(); await held.release(); await work; ${finish}`,
  "ignores the signal": `await clerk.lock("l", { leaseMs: hourMs }); await server.close(); ${finish}`,
};

for (const [name, program] of Object.entries(programs)) {
  Deno.test(`shutdown: a program that ${name} finishes with code 0`, async () => {
    using stack = new DisposableStack();
    const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
    Deno.writeTextFileSync(`${cwd}/app.mjs`, prelude + program);
    await using app = new Subprocess([Deno.execPath(), "run", "-A", "--no-config", "app.mjs"], { cwd });
    assertEquals([await app.exit(), app.output], [0, "finished\n"], app.printed);
  });
}
