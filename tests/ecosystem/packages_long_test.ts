/**
 * Installs the packed tarball beside real packages from npm. Then runs Jest and Vitest on the files in `project/`, and
 * the programs of docs/frameworks.md and examples/frameworks/.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { cpSync } from "node:fs";
import manifest from "../../package.json" with { type: "json" };
import { Clerk, KvServer } from "../../mod.ts";
import { freePorts } from "../support/free_ports.ts";
import { until } from "../support/until.ts";
import { frameworkPrograms, install, type Package, writeFiles } from "./install.ts";
import { Program } from "./program.ts";

const packages: Package[] = [
  "@fastify/cookie",
  "@fastify/session",
  "@keyv/test-suite",
  "@opentelemetry/api",
  "@types/express-session",
  "cacheable",
  "express",
  "express-rate-limit",
  "express-session",
  "fastify",
  "jest",
  "jsdom",
  "keyv",
  "keyv6",
  "nitropack",
  "node-cron",
  "pino",
  "typescript",
  "unstorage",
  "vitest",
];

const typedProgram = `
  import { Clerk, ShardClerk } from "@balsa/balsa";
  import * as adapters from "@balsa/balsa/adapters";
  import { trace } from "@opentelemetry/api";
  import { rateLimit } from "express-rate-limit";
  import session from "express-session";
  import fastifySession from "@fastify/session";
  import Fastify from "fastify";
  import Keyv, { type KeyvStoreAdapter } from "keyv";
  import Keyv6 from "keyv6";
  import { setRunCoordinator } from "node-cron";
  import { createStorage, type Driver } from "unstorage";
  for (const clerk of [new Clerk([], { tracer: trace.getTracer("balsa") }), new ShardClerk([])]) {
    new Keyv({ store: adapters.keyvStore(clerk) });
    // Keyv's option accepts any value, but wrappers such as Cacheable ask for this type.
    adapters.keyvStore(clerk) satisfies KeyvStoreAdapter;
    // Astro's sessions ask for these methods.
    adapters.unstorageDriver(clerk) satisfies Required<Pick<Driver, "getItem" | "setItem" | "removeItem">>;
    new Keyv6({ store: adapters.keyvStore(clerk) });
    createStorage({ driver: adapters.unstorageDriver(clerk) });
    session({ secret: "", store: adapters.sessionStore(clerk, session) });
    Fastify().register(fastifySession, { secret: "", store: adapters.sessionStore(clerk, fastifySession) });
    rateLimit({ store: adapters.rateLimitStore(clerk) });
    setRunCoordinator(adapters.cronCoordinator(clerk));
  }
  // @ts-expect-error: not a client
  adapters.keyvStore({});`;

/** Returns the variables of each instance of a new cluster. */
function instances(count: number): Record<string, string>[] {
  const ports = freePorts(2 * count);
  const addresses = ports.slice(count).map((port) => `127.0.0.1:${port}`);
  return addresses.map((address, at) => ({
    BALSA_ID: `n${at}`,
    BALSA_LISTEN: address,
    BALSA_PEERS: addresses.map((address, at) => `n${at}=${address}`).join(),
    BALSA_DATA: `data/${crypto.randomUUID()}`,
    PORT: String(ports[at]),
    SESSION_SECRET: "a secret of at least 32 characters",
  }));
}

/** Sends what crawlers and health checks send: requests without a cookie. */
async function assertNoAnonymousSession(app: Program, clerk: Clerk): Promise<void> {
  await app.fetch("/robots.txt");
  await app.fetch("/me");
  await app.fetch("/logout", { method: "POST" });
  assertEquals(await clerk.count({ prefix: "sessions/" }), 0);
}

async function killOneOfThree(node: string, cwd: string): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const settings = instances(3);
  const apps = settings.map((env) => stack.use(new Program([node, "--import", "./cron.mjs", "express.mjs"], cwd, env)));
  const ticks = () => apps.flatMap((app) => app.printed.match(/^tick .*Z$/gm) ?? []);
  const moreTicks = (count = ticks().length + 3) =>
    until("three ticks", () => ticks().length >= count, { details: () => apps.map((app) => app.printed).join("\n") });
  await Promise.all(apps.map((app) => app.listens()));
  await moreTicks();

  const addresses = settings.map((env) => env.BALSA_LISTEN!);
  await using clerk = new Clerk(addresses);
  let roles: string[] = [];
  await until("a leader with two followers", async () => {
    const all = await Promise.all(addresses.map((address) => clerk.status(address, { timeoutMs: 30_000 })));
    roles = all.map(({ role }) => role);
    return roles.toSorted().join() === "follower,follower,leader";
  });
  const leader = apps[roles.indexOf("leader")]!;
  const others = apps.filter((app) => app !== leader);
  await assertNoAnonymousSession(leader, clerk);
  assertEquals((await leader.fetch("/events", { method: "HEAD" })).status, 200);
  const cookie = (await leader.fetch("/login/ada", { method: "POST" })).headers.getSetCookie()[0]!.split(";")[0]!;
  const requests = (apps: Program[], count: number) =>
    Array.from({ length: count }, (_, at) => apps[at % apps.length]!.fetch("/api"));

  const before = await Promise.all(requests(apps, 6));
  const during = requests(others, 10);
  await Promise.race(during);
  await leader.stop("SIGKILL");
  const replies = [...before, ...await Promise.all([...during, ...requests(others, 14)])];
  assertEquals(replies.map(({ status }) => status).sort(), [...Array(20).fill(200), ...Array(10).fill(429)]);
  for (const app of others) assertEquals((await app.fetch("/me", { headers: { cookie } })).text, '"ada"');
  stack.use(await others[0]!.connect());
  await moreTicks();
  assertEquals(ticks(), [...new Set(ticks())]);
  assertEquals(await others[0]!.stop("SIGTERM"), 0);
}

async function keepFastifySession(node: string, cwd: string): Promise<void> {
  const [env] = instances(1);
  await using app = new Program([node, "fastify.mjs"], cwd, env);
  await app.listens();
  await using clerk = new Clerk([env!.BALSA_LISTEN!]);
  await assertNoAnonymousSession(app, clerk);
  const cookieOf = ({ headers }: { headers: Headers }) => headers.getSetCookie()[0]!.split(";")[0]!;
  const visit = async (cookie: string) => JSON.parse((await app.fetch("/", { headers: { cookie } })).text).visits;
  const cookie = cookieOf(await app.fetch("/"));
  assertEquals([await visit(cookie), await visit(cookie), await visit(cookie)], [2, 3, 4]);
  const regenerated = cookieOf(await app.fetch("/logout", { method: "POST", headers: { cookie } }));
  assertEquals([await visit(regenerated), await visit(cookie), await visit(regenerated)], [1, 1, 2]);
  assertEquals(await app.stop("SIGTERM"), 0);
}

async function cacheNitroPage(node: string, cwd: string): Promise<void> {
  await new Program([node, "node_modules/.bin/nitro", "build"], cwd).succeeds();
  const [webPort, nodePort] = freePorts(2);
  const listen = `127.0.0.1:${nodePort}`;
  await using server = await KvServer.start({ id: "n1", listen, peers: { n1: listen }, dataDir: `${cwd}/data/nitro` });
  await using clerk = server.clerk();
  const env = { HOST: "127.0.0.1", PORT: String(webPort), CACHE_SERVERS: listen };
  await using app = new Program([node, ".output/server/index.mjs"], cwd, env);
  await app.listens();
  const polling = { intervalMs: 100, details: () => app.printed };
  const serves = async (length: number) => (await app.fetch(`/page?length=${length}`)).text.length === length;
  await until("the cached page", async () => await serves(10) && await clerk.count() === 1, polling);
  const { entries } = await clerk.keys({ prefix: "cache/" });
  const ttlMs = await clerk.ttl(entries[0]!.key) ?? 0;
  assert(ttlMs > 300_000 && ttlMs <= 600_000, `the page's TTL is ${ttlMs} ms`);
  await until("the large page, uncached", async () => await serves(1_100_000) && await clerk.count() === 0, polling);
}

Deno.test("the npm package works with test runners, frameworks and the libraries that it adapts", async (test) => {
  using stack = new DisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  cpSync(new URL("project", import.meta.url), cwd, { recursive: true });
  writeFiles(cwd, { ...frameworkPrograms(), "typed.mts": typedProgram });
  const node = await install(cwd, packages);
  const deno = [Deno.execPath(), "run", "-A"];
  const run = (...args: string[]) => new Program([node, ...args], cwd, instances(1)[0]).succeeds();

  await test.step("Jest, without configuration", async () => {
    const flags = ["--runInBand", "--testTimeout=60000", "--cacheDirectory=cache"];
    assertMatch(await run("node_modules/.bin/jest", ...flags, "jest.spec"), /Tests: +11 passed/);
  });
  await test.step("Vitest, with the adapters and Keyv's own suite", async () => {
    assertMatch(await run("node_modules/.bin/vitest", "run", "--testTimeout=60000", "vitest.spec"), /Tests +67 passed/);
  });
  await test.step("Vitest's jsdom, whose Uint8Array is not that of Node", async () => {
    assertMatch(await run("node_modules/.bin/vitest", "run", "--testTimeout=60000", "jsdom.spec"), /Tests +1 passed/);
  });
  await test.step("require() gives the same copy as import, where Node supports that", async () => {
    const program = 'import("@balsa/balsa").then(({ Clerk }) => console.log(Clerk === require("@balsa/balsa").Clerk))';
    assertMatch(await run("-e", program), /^true$/m);
    assertMatch(await run("--no-experimental-require-module", "-e", program), /^false$/m);
  });
  await test.step("the adapters and the tracer have the types that the libraries expect", async () => {
    await run("node_modules/.bin/tsc", "--noEmit", "--strict", "--skipLibCheck", "--module", "nodenext", "typed.mts");
  });
  await test.step("CommonJS TypeScript imports every entry point with the module setting node16", async () => {
    const lines = Object.keys(manifest.exports).map((path, at) =>
      `export * as entry${at} from "@balsa/balsa${path.slice(1)}";`
    );
    await Deno.writeTextFile(`${cwd}/required.cts`, lines.join("\n"));
    // A class must have the same type in both kinds of file.
    const mixed = `import type { Clerk } from "@balsa/balsa";
      import { entry0 } from "./required.cjs";
      export const clerk: Clerk = new entry0.Clerk([]);
      // @ts-expect-error: the types are not empty
      clerk.put("a", 5);`;
    await Deno.writeTextFile(`${cwd}/mixed.mts`, mixed);
    await run("node_modules/.bin/tsc", "--noEmit", "--strict", "--skipLibCheck", "--module", "node16", "mixed.mts");
  });
  await test.step("Fastify keeps a session until it is regenerated", () => keepFastifySession(node, cwd));
  await test.step("Nitro's cached page has a TTL, and is dropped when it grows too large", () =>
    cacheNitroPage(node, cwd));
  await test.step("three Express processes share logins, a rate limit and ticks while the leader is killed", () =>
    killOneOfThree(node, cwd));
  await test.step("a stop that waits for node-cron's shutdown() lets its tick finish", async () => {
    assertMatch(await run("cron_stop.mjs"), /^reports 1$/m);
  });
  await test.step("the guide's programs for caches and pino", async () => {
    assertMatch(await run("cache.mjs"), /^\{ age: 36 \}$[^]*^Hello$/m);
    assertMatch(await run("logging.mjs"), /^\{"level":30,.*"node":"n0".*"msg":/m);
  });
  await test.step("the guide's hot reload runs an edited command", async () => {
    await Deno.writeTextFile(`${cwd}/edited.mjs`, Deno.readTextFileSync(`${cwd}/counter.mjs`).replace("+= 1", "+= 10"));
    const program = `const visit = async (file) => (await (await import(file)).getCounter()).call.visit();
      console.log(await visit("./counter.mjs"), await visit("./edited.mjs"));
      await (await globalThis.counter).close();`;
    assertMatch(await run("--input-type=module", "-e", program), /^1 11$/m);
  });
  await test.step("in Deno's OpenTelemetry, a call's span is a child of the request's span", async () => {
    const telemetry = { OTEL_DENO: "true", OTEL_EXPORTER_OTLP_PROTOCOL: "console", OTEL_BSP_SCHEDULE_DELAY: "100" };
    await using app = new Program([...deno, "traced.mjs"], cwd, { ...instances(1)[0], ...telemetry });
    await app.listens();
    await app.fetch("/");
    const request = () => /SPAN GET \[\w+\/(\w+)\]/.exec(app.printed)?.[1];
    await until("the request's span", () => request() !== undefined, { details: () => app.printed });
    assert(new RegExp(`SPAN increment balsa .* Client .*\\s+parent: ${request()}`).test(app.printed), app.printed);
  });
});
