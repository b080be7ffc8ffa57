/**
 * The one drill for all recipes that stop a web app. The app is one of three nodes, and gets SIGTERM twice. Meanwhile a
 * body is still arriving, a proxy keeps its connections busy, a tab streams, and a job runs.
 *
 * Invariants:
 * 1. **Every request that has begun gets its answer.** A later one may be refused, but never fails with another status.
 * 2. **The stream ends in order**, and a closed tab leaves no watch.
 * 3. **The job finishes in its first attempt**, although it outlasts the requests.
 * 4. **The process exits with 0**, and before `graceMs` has passed. Beside a tab that reads nothing, the bound is `graceMs`
 *    plus two seconds.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { rmSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { type Clerk, KvServer } from "../../../mod.ts";
import { withoutExceptions } from "../../support/exceptions.ts";
import { freePorts } from "../../support/free_ports.ts";
import { writeFiles } from "../install.ts";
import { Program } from "../program.ts";
import { body, BusyProxy, Connection } from "./clients.ts";

/** That of all recipes. */
const graceMs = 5_000;

/** How long the upload lasts after the first signal, and how long the job lasts after the upload, in milliseconds. */
const lagMs = 500;

/** A recipe, with the route and the job of `app.mjs`. */
export interface Recipe {
  /** The files, apart from `drill.mjs`, which is `app.mjs`. */
  readonly files: Record<string, string>;
  /** It runs once, before the drill. */
  readonly build?: readonly string[];
  /** The variables `PORT` and `BALSA_*` have the addresses too. */
  command(port: number): readonly string[];
  readonly env?: Record<string, string>;
  /** The path of the `eventStream` of `scores/`. */
  readonly events: string;
  /** The faults of the runtime that the guide admits. */
  readonly exceptions?: readonly RegExp[];
}

/** Runs the drill in `cwd`, without and with a tab that reads nothing. */
export async function drill(cwd: string, recipe: Recipe): Promise<void> {
  writeFiles(cwd, { ...recipe.files, "drill.mjs": Deno.readTextFileSync(new URL("app.mjs", import.meta.url)) });
  if (recipe.build !== undefined) await new Program(recipe.build, cwd, recipe.env).succeeds();
  for (const hasStalledTab of [false, true]) {
    await using stack = new AsyncDisposableStack();
    const cluster = await start(stack, cwd, recipe);
    const faults = await stopUnderLoad(cluster, recipe.events, hasStalledTab);
    const message = `${faults.join("; ")}. The app has printed:\n${cluster.app.printed.replace(/^begun .*\n/gm, "")}`;
    assertEquals(withoutExceptions(faults, recipe.exceptions ?? []), [], message);
  }
}

interface Cluster {
  readonly app: Program;
  readonly cwd: string;
  readonly port: number;
  /** It uses the other two nodes, which outlive the app. */
  readonly clerk: Clerk;
}

async function start(stack: AsyncDisposableStack, cwd: string, recipe: Recipe): Promise<Cluster> {
  stack.defer(() => ["data", "release"].forEach((name) => rmSync(`${cwd}/${name}`, { recursive: true, force: true })));
  const [port = 0, ...nodePorts] = freePorts(4);
  const peers = Object.fromEntries(nodePorts.map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]));
  const app = stack.use(
    new Program(recipe.command(port), cwd, {
      ...recipe.env,
      PORT: `${port}`,
      BALSA_ID: "n1",
      BALSA_LISTEN: peers.n1!,
      BALSA_PEERS: Object.entries(peers).map((peer) => peer.join("=")).join(),
      BALSA_DATA: "data/n1",
    }),
  );
  const [server] = await Promise.all(["n2", "n3"].map(async (id) => {
    return stack.use(
      await KvServer.start({ id, peers, listen: peers[id]!, dataDir: `${cwd}/data/${id}`, onEvent() {} }),
    );
  }));
  const clerk = stack.use(server!.clerk({ timeoutMs: 60_000 }));
  await app.listens();
  return { app, cwd, port, clerk };
}

/** Returns the broken invariants. */
async function stopUnderLoad(cluster: Cluster, events: string, hasStalledTab: boolean): Promise<string[]> {
  const { app, cwd, port, clerk } = cluster;
  await clerk.put("scores/first", "1");
  await closeTab(cluster, events);
  using tab = new Connection(port);
  await tab.stream(events, "scores/first");
  using stalledTab = hasStalledTab ? new Connection(port) : null;
  if (stalledTab !== null) {
    // A snapshot of 8 MB fills the buffers of a loopback socket.
    for (let at = 0; at < 16; at++) await clerk.put(`scores/padding/${at}`, "x".repeat(500_000));
    await stalledTab.stall(events, "padding");
  }
  await clerk.queue("queues/drill").add("");
  await app.prints("job begun");
  using upload = new Connection(port);
  upload.post("upload", 10);
  await app.prints("begun upload.");
  await using proxy = new BusyProxy(port);
  await app.until("the proxy's requests", () => proxy.statuses.size >= 8);

  const boundMs = hasStalledTab ? graceMs + 2_000 : graceMs;
  const exit = app.exit(boundMs).catch(() => "none");
  app.signal("SIGTERM");
  await sleep(lagMs / 2);
  app.signal("SIGTERM");
  await sleep(lagMs / 2);
  upload.send(body.slice(10));
  await Promise.race([upload.answer(), exit]);
  await sleep(lagMs);
  writeFiles(cwd, { release: "" });
  const code = await exit;
  await app.stop("SIGKILL");
  await proxy[Symbol.asyncDispose]();

  const faults = await faultsOfRequests(
    cluster,
    new Map([["upload", (await upload.answer()).status], ...proxy.statuses]),
  );
  if (code !== 0) faults.push(`the exit code within ${boundMs} ms is ${code}`);
  if ((await tab.answer()).status !== 200) faults.push("the stream was cut off");
  if (await clerk.get("drill/job") !== "attempt 1") faults.push("the job has not finished in its first attempt");
  return faults;
}

/** Opens and closes a tab, and waits until its watch has ended. */
async function closeTab({ app, port }: Cluster, events: string): Promise<void> {
  {
    using tab = new Connection(port);
    await tab.stream(events, "scores/first");
  }
  // A stream that nobody reads would end by itself after 30 seconds.
  await app.until("a closed tab's watch to end", () => app.printed.includes("watch ended"), 20_000);
}

async function faultsOfRequests({ app, clerk }: Cluster, statuses: ReadonlyMap<string, number>): Promise<string[]> {
  const faults: string[] = [];
  for (const [id, status] of statuses) {
    const expected = app.printed.includes(`begun ${id}.`) ? [200] : [0, 503];
    if (!expected.includes(status)) faults.push(`the request ${id} got ${status || "no answer"}`);
    else if (status === 200 && await clerk.get(`drill/${id}`) !== body) faults.push(`the body of ${id} is lost`);
  }
  return faults;
}
