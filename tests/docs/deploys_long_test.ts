/** Deploys the guides' programs node by node, on three real processes under load. */
import { assert, assertEquals, assertLess, assertMatch } from "@std/assert";
import { Clerk, connect, type Replicated } from "../../mod.ts";
import { freePorts } from "../support/free_ports.ts";
import { Subprocess } from "../support/subprocess.ts";
import { until } from "../support/until.ts";
import { blockOf } from "./guide_blocks.ts";
import { Load } from "./load.ts";

const ids = ["n1", "n2", "n3"];

/** Three instances of an app, which take their settings from the `BALSA_*` variables. */
class Instances implements AsyncDisposable {
  readonly addresses: readonly string[];
  readonly #probes: readonly string[];
  readonly #folder = Deno.makeTempDirSync({ prefix: "balsa-deploy-" });
  readonly #running = new Map<string, Subprocess>();
  readonly #all: Subprocess[] = [];

  constructor(files: Record<string, string>) {
    const addresses = freePorts(6).map((port) => `127.0.0.1:${port}`);
    this.addresses = addresses.slice(0, 3);
    this.#probes = addresses.slice(3);
    const config = JSON.stringify({ imports: { "@balsa/balsa": import.meta.resolve("../../mod.ts") } });
    for (const [name, text] of Object.entries({ ...files, "deno.json": config })) {
      Deno.writeTextFileSync(`${this.#folder}/${name}`, text);
    }
  }

  /** What all processes have printed, including those that have ended. */
  get printed(): string {
    return this.#all.map(({ printed }) => printed).join("");
  }

  start(id: string, file: string): void {
    const env = {
      NO_COLOR: "1",
      BALSA_ID: id,
      BALSA_LISTEN: this.addresses[ids.indexOf(id)]!,
      BALSA_HTTP: this.#probes[ids.indexOf(id)]!,
      BALSA_PEERS: ids.map((name, at) => `${name}=${this.addresses[at]}`).join(),
      BALSA_DATA: `./data/${id}`,
    };
    const process = new Subprocess([Deno.execPath(), "run", "-qA", file], { cwd: this.#folder, env });
    this.#running.set(id, process);
    this.#all.push(process);
  }

  /** Restarts an instance, and waits until its `/readyz` succeeds, or fails for the given reason. */
  async deploy(id: string, file: string, reason?: RegExp): Promise<void> {
    assertEquals(await this.#running.get(id)!.stop("SIGTERM"), 0, this.printed);
    this.start(id, file);
    await this.probe(id, reason);
  }

  probe(id: string, reason?: RegExp): Promise<void> {
    return this.until(`the probe of ${id}`, async () => {
      const response = await fetch(`http://${this.#probes[ids.indexOf(id)]}/readyz`).catch(() => null);
      const text = await response?.text().catch(() => "") ?? "";
      return reason === undefined ? response?.ok === true : response?.status === 503 && reason.test(text);
    });
  }

  until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    return until(what, condition, { intervalMs: 50, details: () => this.printed });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const process of this.#all) await process[Symbol.asyncDispose]();
    await Deno.remove(this.#folder, { recursive: true });
  }
}

/** Returns a shop whose orders are an object or a ReplicatedMap. */
function shop(orders: "{}" | "new ReplicatedMap()", options = ""): string {
  const isMap = orders !== "{}";
  return `
    import { nodeFromEnv, replicate, ReplicatedMap } from "@balsa/balsa";
    import { growth } from "./growth.js";
    import { allOrders } from "./orders.js";
    const get = (orders, key) => ${isMap ? "orders.get(key)" : "orders[key]"};
    const set = (orders, key, order) => ${isMap ? "orders.set(key, order)" : "orders[key] = order"};
    const node = await replicate({
      ...nodeFromEnv(),
      state: () => ({ orders: ${orders} }),
      commands: {
        add({ orders }, from) {
          for (let at = from; at < Math.min(from + 100, from < 3333 ? 3333 : Infinity); at++) set(orders, "o" + at, { item: "x".repeat(400), payments: 0 });
        },
        pay({ orders }, at) {
          const order = get(orders, "o" + at);
          set(orders, "o" + at, { ...order, payments: order.payments + 1 });
        },
        totals: ({ orders }) => [orders.size, orders.values().reduce((sum, { payments }) => sum + payments, 0)],
      },
      ${options}
    });
    Deno.addSignalListener("SIGTERM", () => node.close().then(() => Deno.exit()));
    let seen = 0;
    for await (const count of node.follow((state) => allOrders(state).length, { onStale() {} })) {
      if (count < seen) console.log("orders are missing");
      seen = count;
      await new Promise((resolve) => setTimeout(resolve, 500));
    }`;
}

type Shop = Replicated<object, {
  add(state: object, from: number): void;
  pay(state: object, at: number): void;
  totals(state: object): number[];
}>;

Deno.test("deploy: an app meets the limit, grows into a ReplicatedMap, and loses no call", async () => {
  await using instances = new Instances({
    "growth.js": blockOf("migrations", "growth.js"),
    "orders.js": blockOf("migrations", "orders.js"),
    "old.js": shop("{}"),
    "careless.js": shop("new ReplicatedMap()"),
    "new.js": shop("new ReplicatedMap()", "...growth,"),
  });
  for (const id of ids) instances.start(id, "old.js");
  for (const id of ids) await instances.probe(id);
  await using app = connect<Shop>(instances.addresses, { timeoutMs: 60_000 });
  // With three entries each, and one for the field, the state is exactly full.
  const orders = 3_333;
  for (let from = 0; from < orders; from += 100) await app.call.add(from);
  assertMatch(await app.call.add(orders).then(String, String), /Keep a large collection in a ReplicatedMap/);

  let calls = 0;
  await using load = new Load(() => app.call.pay(7 * calls++ % orders));
  const selectors = blockOf("migrations", "orders.js").replace("@balsa/balsa", import.meta.resolve("../../mod.ts"));
  const { orderOf } = await import(`data:text/javascript,${encodeURIComponent(selectors)}`);
  await using reads = new Load(async () => {
    const keys = [0, 1_500, orders - 1].map((at) => `o${at}`);
    assert(await app.read((state) => keys.every((key) => orderOf(state, key) !== undefined)), "an order is missing");
  });
  await instances.deploy("n1", "careless.js", /convert it in step 1 of `migrations`, with `version: 2`/);
  for (const id of ids) await instances.deploy(id, "new.js");
  await instances.until("free space", () => app.call.add(orders).then(() => true, () => false));
  await load[Symbol.asyncDispose]();
  await reads[Symbol.asyncDispose]();
  assertEquals([...load.failures, ...reads.failures], []);
  assert(!instances.printed.includes("orders are missing"));
  assertEquals(await app.call.totals(), [orders + 100, load.acknowledged]);
  console.log(`${load.acknowledged} calls during the deploy`);
});

/** Wraps the guide's work, so that it takes a moment to stop, and prints when it begins and ends. */
const work = `
  import { work as tick } from "./ticks.js";
  const note = (step, token) => console.log(step, Deno.env.get("BALSA_ID"), token, Date.now());
  export async function work(clerk, lead) {
    note("begins", lead.token);
    try {
      await tick(clerk, lead);
    } finally {
      await new Promise((resolve) => setTimeout(resolve, 100));
      note("ends", lead.token);
    }
  }`;

Deno.test("deploy: an app with an election never has two leaders, and does not wait for a lease", async () => {
  await using instances = new Instances({
    "service.js": blockOf("locks", "service.js"),
    "ticks.js": blockOf("locks", "work.js"),
    "work.js": work,
  });
  const notes = (step: "begins" | "ends") =>
    [...instances.printed.matchAll(new RegExp(`^${step} (\\w+) (\\d+) (\\d+)\n`, "gm"))]
      .map(([, id = "", token, atMs]) => ({ id, token: Number(token), atMs: Number(atMs) }))
      .sort((one, other) => one.token - other.token);
  for (const id of ids) instances.start(id, "service.js");
  for (const id of ids) await instances.probe(id);
  await using clerk = new Clerk(instances.addresses, { timeoutMs: 60_000 });
  await using load = new Load(() => clerk.increment("load"));

  // The deploy always meets the leader, which is its worst order.
  for (let term = 1; term <= 4; term++) {
    await instances.until("a leader", () => notes("begins").length >= term);
    if (term < 4) await instances.deploy(notes("begins").at(-1)!.id, "service.js");
  }
  await load[Symbol.asyncDispose]();
  assertEquals(load.failures, []);
  assert(Number(await clerk.get("ticks")) >= 3, "each former leader has worked");
  const ends = notes("ends");
  const gapsMs = notes("begins").slice(1).map(({ atMs }, at) => atMs - ends[at]!.atMs);
  console.log(`Without a leader for ${gapsMs.join(", ")} ms`);
  assert(gapsMs.every((gapMs) => gapMs >= 0), "two leaders worked at once");
  // A leader that does not resign leaves at least 6.7 s of its lease.
  assertLess(Math.max(...gapsMs), 4_000);
});

Deno.test("scheduler: a job that throws ends no instance, starves no other job, and runs once it is corrected", async () => {
  await using instances = new Instances({
    "service.js": blockOf("locks", "service.js"),
    "work.js": blockOf("locks", "work.js"),
  });
  for (const id of ids) instances.start(id, "service.js");
  await using clerk = new Clerk(instances.addresses, { timeoutMs: 60_000 });
  const election = clerk.election("scheduler");
  await instances.until("a leader", async () => await election.leader() !== null);
  const leader = await election.leader();

  await clerk.put("ticks", "not a number");
  await instances.until("two failures", () => instances.printed.split("A job failed").length > 2);
  const seen = await clerk.get("seen");
  await instances.until("the other job", async () => await clerk.get("seen") !== seen);
  await clerk.put("ticks", "0");
  await instances.until("the corrected job", async () => await clerk.get("ticks") !== "0");
  assertEquals(await election.leader(), leader);
  for (const id of ids) await instances.probe(id);
});
