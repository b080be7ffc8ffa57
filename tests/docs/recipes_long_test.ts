/** Runs the recipes of the guides, taken from their pages, in three instances at once across a failover. */
import { assertEquals } from "@std/assert";
import { Clerk, Lock, ReplicatedMap, type ReplicateOptions } from "../../mod.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { AppCluster } from "../raft/replicate/app_cluster.ts";
import { configFlags } from "../support/deno_config.ts";
import { ProcessCluster } from "../support/process_cluster.ts";
import { simulate } from "../support/simulate.ts";
import { KvCluster } from "../support/simulated_cluster.ts";
import { blockOf } from "./guide_blocks.ts";

/** Turns a program into a function of its Clerk and its console. */
async function programOf(page: string, file: string) {
  const body = blockOf(page, file).replace(/^(?:import |await using (?:clerk|server) ).*/gm, "");
  const module = `export default async (clerk, console) => { ${body} }`;
  return (await import(`data:application/typescript,${encodeURIComponent(module)}`)).default;
}

/** `inAll` runs a function with each of three Clerks, and restarts the leader meanwhile. */
async function withInstances(
  run: (inAll: <T>(instance: (clerk: Clerk) => Promise<T>) => Promise<T[]>, cluster: KvCluster) => Promise<void>,
): Promise<void> {
  await simulate({ limitMs: 1e7, onEvent() {} }, async (cluster, simulation) => {
    const clerks = ["a", "b", "c"].map((name) => cluster.client(name));
    await run(async (instance) => {
      await Promise.all(clerks.map((clerk) => clerk.put("connected", "")));
      const leader = cluster.leader()!;
      const { commitIndex } = cluster.server(leader).status();
      const results = Promise.all(clerks.map(instance));
      while (cluster.server(leader).status().commitIndex === commitIndex) await simulation.sleep(0.1);
      cluster.kill(leader);
      await cluster.start(leader);
      return await results;
    }, cluster);
  });
}

Deno.test("recipe: the rate limit is exact in each minute, and a session lasts half an hour after its last use", async () => {
  await withInstances(async (inAll, cluster) => {
    const clerk = cluster.client();
    await clerk.putJson("sessions/1", "ada", { ttlMs: 10_000 });
    for (let minute = 0; minute < 3; minute++) {
      const answers = await inAll(async (clerk) => {
        const isAllowed = async (user: string) => await clerk.increment(`hits/${user}`, 1, { ttlMs: 60_000 }) <= 100;
        const resume = async (key: string) => await clerk.expire(key, 30 * 60_000) ? clerk.getJson(key) : null;
        assertEquals(await resume("sessions/1"), "ada");
        return await Promise.all(Array.from({ length: 50 }, () => isAllowed("bob")));
      });
      assertEquals(answers.flat().filter(Boolean).length, 100);
      await cluster.simulation.sleep(61_000);
    }
    assertEquals(Math.round((await clerk.ttl("sessions/1"))! / 60_000), 29);
  });
});

for (const [file, line] of [["lock.ts", "true"], ["election.ts", "10.0.0.1:3000 false"]] as const) {
  Deno.test(`recipe: each instance of ${file} gets its turn`, async () => {
    const program = await programOf("locks", file);
    await withInstances(async (inAll) => {
      const lines: string[] = [];
      await inAll((clerk) => program(clerk, { log: (...words: unknown[]) => lines.push(words.join(" ")) }));
      assertEquals(lines.filter((one) => one === line).length, 3);
    });
  });
}

Deno.test("recipe: downtime ends the claim of a key, but not a lock", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new KvCluster(simulation, { onEvent() {} });
    const run = async () => {
      await cluster.startAll();
      const clerk = cluster.client();
      const hasLock = await new Lock(clerk, "sync").tryAcquire() !== null;
      const hasClaim = await clerk.compareAndSet("sync", null, "claimed", { ttlMs: 60_000 });
      await clerk.close();
      await cluster.stopAll();
      return { hasLock, hasClaim };
    };
    assertEquals(await run(), { hasLock: true, hasClaim: true });
    assertEquals(await run(), { hasLock: false, hasClaim: false });
    await simulation.sleep(3_600_000);
    assertEquals(await run(), { hasLock: false, hasClaim: true });
  }, { timeoutMs: 1e7 });
});

Deno.test("recipe: a rolling deploy of prices.ts converts each price once, although its leader dies midway", async () => {
  const body = blockOf("migrations", "prices.ts").replace(/^import .*|^for await[^]*/gm, "");
  const module = `export default async (replicate, ReplicatedMap) => { ${body} }`;
  const recipe = (await import(`data:application/typescript,${encodeURIComponent(module)}`)).default;
  type Prices = Record<"dollars" | "cents", ReplicatedMap<number, number>>;
  type Program = Pick<ReplicateOptions<Prices, object>, "state" | "commands" | "version" | "migrations">;
  /** Runs the recipe, as each process would, and returns the programs that it passes to `replicate()`. */
  const programs = async (): Promise<Program[]> => {
    const found: Program[] = [];
    await recipe(({ state, commands, version, migrations }: Program) => {
      found.push({ state, commands, version, migrations });
      return { read() {}, async [Symbol.asyncDispose]() {} };
    }, ReplicatedMap);
    return found;
  };
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new AppCluster(simulation, { state: () => ({} as Prices), commands: {}, onEvent() {} });
    const start = async (id: string, version: number) => cluster.start(id, { program: (await programs())[version]! });
    await Promise.all(cluster.ids.map(async (id) => (await start(id, 0)).read(() => null)));
    const last = cluster.leader()!;
    for (const id of cluster.ids.filter((id) => id !== last)) {
      await cluster.stop(id);
      const node = await start(id, 1);
      await cluster.until("readiness", () => node.status().notReady === "");
    }
    const deployed = cluster.stop(last).then(() => start(last, 1));
    const isMigrating = () => [...cluster.servers.values()].some((node) => node.status().figures.migratingTo === 1);
    while (!isMigrating()) await simulation.sleep(0.1);
    const leader = cluster.leader()!;
    cluster.kill(leader);
    await Promise.all([deployed, start(leader, 1)]);
    for (const node of cluster.servers.values()) {
      for await (const left of node.follow(({ dollars }) => dollars.size)) if (left === 0) break;
      assertEquals(await node.read(({ cents }) => [...cents.values()]), Array(2500).fill(300));
    }
  });
});

Deno.test("recipe: a job that cron starts on every machine runs once a day", async () => {
  await using nodes = new ProcessCluster();
  for (const id of nodes.ids) nodes.start(id);
  await using clerk = new Clerk(nodes.addresses, { timeoutMs: 60_000 });
  await clerk.put("connected", "");
  const script = `balsa() { "$0" run -qA ${(await configFlags("shell")).join(" ")} shell/main.ts "$@"; }
    date() { echo "$DAY"; }
    send_report() { echo "ran on $DAY"; }
    ${blockOf("locks", "nightly.sh")}`;
  const night = async (DAY: string, machines: number): Promise<string[]> => {
    const options = { args: ["-c", script, Deno.execPath()], env: { DAY, BALSA_SERVERS: nodes.addresses.join() } };
    const outputs = await Promise.all(Array.from({ length: machines }, () => new Deno.Command("sh", options).output()));
    return outputs.flatMap(({ stdout }) => new TextDecoder().decode(stdout).match(/ran on .*/g) ?? []);
  };
  assertEquals(await night("Monday", 3), ["ran on Monday"]);
  await nodes.kill((await nodes.status("n1"))!.leader!);
  assertEquals(await Promise.all([night("Monday", 1), night("Tuesday", 3)]), [[], ["ran on Tuesday"]]);
});
