/**
 * Tests the operator's tools on a `replicate()` program: `state`, `call`, backups, and the key/value commands, which
 * must fail.
 */
import { assertEquals, assertMatch, assertRejects, assertStringIncludes } from "@std/assert";
import {
  type JobInfo,
  KvServer,
  NodeOptionsError,
  replicate,
  ReplicatedMap,
  type ReplicateOptions,
} from "../../../mod.ts";
import { runProgram } from "../../../shell/program.ts";
import { freePorts } from "../../support/free_ports.ts";
import { until } from "../../support/until.ts";
import { RecordedOutput } from "../fakes.ts";

/** A temporary directory, the options of a node in it, and a command line for that node. */
class Host implements Disposable {
  readonly directory = Deno.makeTempDirSync({ prefix: "balsa-program-" });
  readonly listen = `127.0.0.1:${freePorts(1)[0]}`;
  readonly node = { id: "n1", listen: this.listen, peers: { n1: this.listen }, dataDir: `${this.directory}/n1` };

  /** Starts a node that runs a sample program: a shop with stock and orders. */
  start(options: Partial<Pick<ReplicateOptions<object, unknown>, "backups">> = {}) {
    return replicate({
      ...this.node,
      ...options,
      version: 2,
      state: () => ({ stock: 2, orders: new ReplicatedMap<number, { item: string }>() }),
      commands: {
        sell(state, item: string, context) {
          if (state.stock-- === 0) throw Object.assign(new Error("sold out"), { code: "EMPTY" });
          state.orders.set(state.orders.size + 1, { item });
          context.after(3_600_000, "add", 1);
          return new Set([state.stock]);
        },
        add: (state, count: number | undefined) => void (state.stock += count ?? 10),
      },
    });
  }

  /** Returns the exit code, the output and the last message. */
  async balsa(line: string, more: Readonly<Record<string, string>> = {}): Promise<[number, string, string]> {
    const output = new RecordedOutput();
    const env: Record<string, string> = { BALSA_SERVERS: this.listen, ...more };
    const words = line.split(" ").map((word) => word.replace("DIR", this.directory));
    const code = await runProgram(words, output, { variable: (name) => env[name], readFile: () => "" });
    return [code, output.results.join("\n"), code === 0 ? "" : output.notes.at(-1) ?? ""];
  }

  async assertFails(line: string, code: number, message: string, env?: Record<string, string>): Promise<void> {
    const [found, result, note] = await this.balsa(line, env);
    assertStringIncludes(note, message, line + note);
    assertEquals([found, result], [code, ""], line);
  }

  [Symbol.dispose](): void {
    Deno.removeSync(this.directory, { recursive: true });
  }
}

Deno.test("balsa call runs a command, and balsa state prints the state or a part of it", async () => {
  using host = new Host();
  await using app = await host.start();
  await app.read(() => null);
  for (const _time of [1, 2]) {
    assertEquals(await host.balsa('call sell "pen" --idempotency-key a'), [0, "[\n  1\n]", ""]);
  }
  // An idempotency key in the environment must be ignored. Otherwise all calls of a script would share that key, and
  // would be treated as retries of the first call.
  for (const line of ["call add", "call add -11"]) {
    assertEquals(await host.balsa(line, { BALSA_IDEMPOTENCY_KEY: "b" }), [0, "", ""]);
  }
  await host.assertFails('call sell "ink"', 1, "Cannot call sell: sold out (code EMPTY)");
  await host.assertFails("call sel", 1, "sell");
  await host.assertFails("call sell ink", 2, "a string needs double quotes");
  await host.assertFails("call add 9007199254740993", 2, "would be rounded");
  assertEquals(JSON.parse((await host.balsa("state"))[1]), { stock: 0, orders: [[1, { item: "pen" }]] });
  assertEquals(await host.balsa("state orders[1].item"), [0, '"pen"', ""]);
  await host.assertFails("state orders[2].item", 1, "The state has nothing at orders[2]");
});

Deno.test("balsa jobs lists pending and failed jobs, and cancels or retries one", async () => {
  using host = new Host();
  await using app = await replicate({
    ...host.node,
    onEvent() {},
    state: () => ({ stock: 0 }),
    commands: {
      sell(state, _item: string) {
        if (state.stock-- === 0) throw new Error("sold\nout\x1b");
      },
      add: (state) => ++state.stock,
      plan(_state, _, context) {
        context.after(0, "sell", "pen");
        context.after(3_600_000, "add");
      },
    },
  });
  await app.call.plan();
  await until("the failure", () => app.status().figures.failedJobs === 1);
  const [, table] = await host.balsa("jobs", { BALSA_STATE: "running" });
  assertMatch(table, /\n\w+ +timer +sell +failed +\S+Z +1 +"pen" +sold out\\x1b\n\w+ +timer +add +pending +\S+Z +0$/);
  const listed = async (flags: string): Promise<JobInfo[]> => JSON.parse((await host.balsa(`jobs --json ${flags}`))[1]);
  const [[failed, ...more], [pending]] = [await listed("--limit 1"), await listed("--state pending")];
  assertEquals([failed?.error, more, pending?.name], ["sold\nout\x1b", [], "add"]);
  assertEquals(await host.balsa(`jobs cancel ${pending?.id}`), [0, "", ""]);
  await host.assertFails(`jobs cancel ${pending?.id}`, 1, "there is no such job");
  await host.assertFails("jobs --state broken", 2, "pending, running, retrying, failed");
  await host.assertFails("jobs --limit 0", 2, "1 or more");
  await app.call.add();
  assertEquals(await host.balsa(`jobs retry ${failed?.id}`), [0, "", ""]);
  await until("the retry", () => app.read(({ stock }) => stock === 0));
  assertEquals(await host.balsa("jobs"), [0, "", ""]);

  await Promise.all([app.call.plan(), app.call.plan()]);
  await until("two failures", () => app.status().figures.failedJobs === 2);
  await Promise.all([app.call.add(), app.call.add()]);
  await host.assertFails("jobs retry", 2, "either a job's id or --all");
  await host.assertFails(`jobs retry ${failed?.id} --all`, 2, "either a job's id or --all");
  assertEquals(await host.balsa("jobs retry --all"), [0, "", ""]);
  await until("both retries", () => app.read(({ stock }) => stock === 0));
  assertEquals((await listed("--limit 9")).map(({ name, state }) => `${name} ${state}`), [
    "add pending",
    "add pending",
  ]);
});

Deno.test("a node whose migration fails is not ready, and its metrics count the jobs", async () => {
  using host = new Host();
  const http = `127.0.0.1:${freePorts(1)[0]}`;
  const get = async (path: string): Promise<string> => {
    const response = await fetch(`http://${http}/${path}`);
    return `${response.status} ${await response.text()}`;
  };
  const program = {
    ...host.node,
    http,
    onEvent() {},
    state: () => ({}),
    commands: { tick() {} },
    every: { tick: 1e9 },
  };
  {
    await using app = await replicate(program);
    await app.call.tick();
    assertMatch(await get("readyz"), /^200/);
    assertMatch(await get("metrics"), /balsa_jobs\{kind="timer"\} 1\n[^]*balsa_jobs_overdue_seconds 0\n/);
  }
  const migrate = (): never => {
    throw new Error("no such price");
  };
  await using app = await replicate({ ...program, version: 1, migrate });
  await until("the failure", () => "programProblem" in app.status().figures);
  assertMatch(await get("readyz"), /^503 .*no such price/);
  assertStringIncludes(await get("metrics"), "balsa_ready 0\n");
});

Deno.test("balsa state needs a token with read access, and balsa call needs a token with write access", async () => {
  using host = new Host();
  await using app = await host.start();
  await app.read(() => null);
  const admin = { BALSA_TOKEN: (await host.balsa("token add ops --admin"))[1] };
  const reader = { BALSA_TOKEN: (await host.balsa("token add reader --read", admin))[1] };
  const writer = { BALSA_TOKEN: (await host.balsa("token add writer --write", admin))[1] };
  await host.assertFails("state", 1, "requires a token with the right read");
  await host.assertFails("state", 1, "lacks the right read", writer);
  await host.assertFails("call add 5", 1, "lacks the right write", reader);
  assertEquals(await host.balsa("call add 1", writer), [0, "", ""]);
  assertEquals(await host.balsa("state stock", reader), [0, "3", ""]);
});

Deno.test("a backup of a program passes verification, and balsa state prints it without a cluster", async () => {
  using host = new Host();
  {
    await using app = await host.start();
    await app.call.sell("pen", { idempotencyKey: "a" });
    await app.call.sell("ink");
    await assertRejects(() => app.call.sell("pad"));
    assertEquals((await host.balsa("snapshot save DIR/saved"))[0], 0);
  }
  const [code, verified] = await host.balsa("snapshot verify DIR/saved");
  assertEquals(code, 0);
  assertMatch(verified, /is intact: .* a program of version 2, 2 timers, 0 effects, 1 idempotency key$/);
  assertEquals(await host.balsa("state orders.2.item --backup DIR/saved"), [0, '"ink"', ""]);
  assertEquals(JSON.parse((await host.balsa("state --backup DIR/saved"))[1]).stock, 0);
  await host.assertFails("snapshot export DIR/saved", 1, "runs a program");
  await host.assertFails("state", 1, "no server answers");
});

Deno.test("replicate() saves scheduled backups, and rejects an invalid schedule", async () => {
  using host = new Host();
  const directory = `${host.directory}/backups`;
  await assertRejects(() => host.start({ backups: { directory, keep: 0 } }), NodeOptionsError, "backups.keep");
  await using app = await host.start({ backups: { directory, everyMs: 1_000, keep: 1_000 } });
  await app.call.add(5);
  await until("a backup with the call", async () => {
    const files = await Array.fromAsync(Deno.readDir(directory)).catch(() => []);
    const newest = files.map(({ name }) => name).filter((name) => name.startsWith("balsa-")).sort().at(-1);
    return newest !== undefined && (await host.balsa(`state stock --backup DIR/backups/${newest}`))[1] === "7";
  }, { intervalMs: 200 });
});

Deno.test("key/value commands fail, and say that the cluster runs a program", async () => {
  using host = new Host();
  await using app = await host.start();
  await app.read(() => null);
  const lines = [
    "get a",
    "put add 1",
    "put a 1 --ttl 1m",
    "append a 1",
    "cas --absent a 1",
    "ttl a",
    "del a",
    "incr a",
  ];
  lines.push("scan", "scan --count", "sizes", "txn {}", "watch a", "lease grant 1m", "lock a -- true", "export");
  for (const line of lines) await host.assertFails(line, 1, "this cluster runs a program");
  assertEquals(await app.read(({ stock }) => stock), 2);
});

Deno.test("balsa call and balsa state fail on a key/value store, and leave it unchanged", async () => {
  using host = new Host();
  await using server = await KvServer.start(host.node);
  await using clerk = server.clerk();
  await clerk.put("a", "1");
  for (const line of ["call a 2", "state"]) await host.assertFails(line, 1, "does not run a replicate() program");
  assertEquals(await clerk.get("a"), "1");
  await host.balsa("snapshot save DIR/saved");
  await host.assertFails("state --backup DIR/saved", 1, "holds no state of a replicate() program");
  assertStringIncludes((await host.balsa("snapshot verify DIR/saved"))[1], "with 1 key");
});
