/**
 * What becomes of work under a lock when its server closes. The table has the programs that a release has served:
 *
 * - 0.8.0 aborts a signal when the lease expires. So does every release if the server has a port.
 * - 0.9.0 aborts it when a server without a port has closed, which stops every kind of work. That is the rule.
 * - 0.10.0 waits 7 s, for a listener that ends the process. Meanwhile other work makes calls, which can only fail.
 *
 * A listener that ends the process needs a late abort, and one that stops calls needs an early one. Balsa cannot tell
 * them apart. The first program therefore releases its lock before it closes the server, as the guide says.
 */
import { assertEquals, assertGreater } from "@std/assert";
import { stub } from "@std/testing/mock";
import { type Clerk, ClerkError, type HeldLock, KvServer, MemoryPlatform } from "../../../mod.ts";
import { TestClock } from "../../../kv/server/test_clock.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { simulatedTests } from "../../support/simulate.ts";
import { slow } from "../../support/slow.ts";

/** What work is given. `pause` waits between two rounds. */
interface Context {
  readonly clerk: Clerk;
  readonly signal: AbortSignal;
  readonly pause: () => Promise<void>;
}

/** Runs `work` while it holds something. `stop` only keeps `run` from campaigning again. */
type Holder = (clerk: Clerk, work: (signal: AbortSignal) => Promise<unknown>, stop: AbortSignal) => Promise<unknown>;

const holders: Record<string, Holder> = {
  async lock(clerk, work) {
    await using held = await clerk.lock("job");
    await work(held.signal);
  },
  async lease(clerk, work) {
    await using lease = await clerk.lease({ ttlMs: 10_000 });
    await work(lease.signal);
  },
  lead: (clerk, work) => clerk.election("job").lead(({ signal }) => work(signal)),
  run: (clerk, work, stop) => clerk.election("job").run(({ signal }) => work(signal), { signal: stop }),
};

function aborted(signal: AbortSignal): Promise<unknown> {
  return new Promise((resolve) => signal.addEventListener("abort", resolve));
}

async function loop({ clerk, signal, pause }: Context): Promise<void> {
  while (!signal.aborted) {
    await clerk.increment("rounds");
    await pause();
  }
}

const works: Record<string, (context: Context) => Promise<unknown>> = {
  "a listener that ends a wait": ({ signal, pause }) => Promise.all([aborted(signal), pause()]),
  "a listener that stops calls": (context) => {
    const stop = new AbortController();
    context.signal.addEventListener("abort", () => stop.abort());
    return loop({ ...context, signal: stop.signal });
  },
  "a loop": loop,
  "throwIfAborted": async ({ clerk, signal, pause }) => {
    try {
      while (true) {
        signal.throwIfAborted();
        await clerk.increment("rounds");
        await pause();
      }
    } catch (error) {
      if (error !== signal.reason) throw error;
    }
  },
  "a derived signal": (context) => loop({ ...context, signal: AbortSignal.any([context.signal]) }),
};

const pauseMs = 300;

/** Starts a server. Without a port, its connections would use real time; so it counts as in memory, and closes alike. */
function start(simulation: Simulation, hasPort: boolean): Promise<KvServer> {
  const platform = simulation.process("n1").start();
  const clock = hasPort ? platform.clock : new TestClock(platform.clock);
  return KvServer.start({ dataDir: "data", platform: { ...platform, clock } });
}

interface Shutdown {
  readonly hasPort: boolean;
  close(server: KvServer, clerk: Clerk): Promise<void>;
}

/** Shuts down while the work pauses, and describes how the work ends. */
async function outcomeOf(shutdown: Shutdown, holder: Holder, work: typeof works[string]): Promise<string> {
  const { hasPort, close } = shutdown;
  using simulation = new Simulation({ seed: 1 });
  return await simulation.run(async () => {
    const server = await start(simulation, hasPort);
    const clerk = server.clerk();
    const stop = new AbortController();
    const isIdle = Promise.withResolvers<void>();
    let outcome = "runs on";
    const pause = (): Promise<void> => (isIdle.resolve(), simulation.sleep(pauseMs));
    holder(clerk, (signal) => work({ clerk, signal, pause }), stop.signal)
      .then(() => outcome = "ends", (error) => outcome = error instanceof ClerkError ? "fails" : String(error));
    await isIdle.promise;
    await simulation.sleep(pauseMs / 2);
    await close(server, clerk);
    await simulation.sleep(2 * pauseMs);
    const early = outcome;
    if (early === "runs on") await simulation.sleep(12_000);
    const described = early === outcome ? outcome : `${outcome} later`;
    stop.abort();
    await clerk.close();
    return described;
  });
}

/** Checks every work under every holder. */
async function check(shutdown: Shutdown, expected: (holder: string, work: string) => string): Promise<void> {
  const found: Record<string, string> = {};
  const wanted: Record<string, string> = {};
  for (const [holderName, holder] of Object.entries(holders)) {
    for (const [workName, work] of Object.entries(works)) {
      found[`${holderName}, ${workName}`] = await outcomeOf(shutdown, holder, work);
      wanted[`${holderName}, ${workName}`] = expected(holderName, workName);
    }
  }
  assertEquals(found, wanted);
}

const closeServer = (server: KvServer): Promise<void> => server.close();

slow.test("close under a lock: without a port, closing the server ends the work", () =>
  check({ hasPort: false, close: closeServer }, () => "ends"));

slow.test("close under a lock: with a port, the work waits for a restart until its lease expires", async () => {
  using _warn = stub(console, "warn", () => {});
  await check({ hasPort: true, close: closeServer }, (holder, work) => {
    if (holder === "run") return "runs on";
    return work === "a listener that ends a wait" ? "ends later" : "fails later";
  });
});

for (const [name, hasPort] of [["without a port", false], ["with a port", true]] as const) {
  slow.test(`close under a lock: ${name}, closing the Clerk too ends the work`, () =>
    check({ hasPort, close: (server, clerk) => server.close().then(() => clerk.close()) }, () => "ends"));

  Deno.test(`close under a lock: ${name}, what was released first is never aborted`, async () => {
    using simulation = new Simulation({ seed: 1 });
    await simulation.run(async () => {
      const server = await start(simulation, hasPort);
      const clerk = server.clerk();
      const handles = [await clerk.lock("job"), await clerk.lease(), await clerk.election("job").campaign("")];
      const signals = handles.map(({ signal }) => signal);
      signals.push(await clerk.election("led").lead(({ signal }) => signal));
      for (const handle of handles) await handle[Symbol.asyncDispose]();
      await server.close();
      await simulation.sleep(12_000);
      await clerk.close();
      assertEquals(signals.map(({ aborted }) => aborted), [false, false, false, false]);
    });
  });
}

interface Holding {
  readonly simulation: Simulation;
  readonly server: KvServer;
  readonly clerk: Clerk;
  readonly held: HeldLock;
}

/** Runs `program` while a Clerk holds a lock of a server without a port. */
const test = simulatedTests({
  start: (simulation) => start(simulation, false),
  async around(server, body: (holding: Holding) => Promise<unknown>, simulation) {
    await using clerk = server.clerk();
    await clerk.put("color", "blue");
    await body({ simulation, server, clerk, held: await clerk.lock("job") });
  },
});

for (const [name, calls] of [["a close", 1], ["two closes that overlap", 2]] as const) {
  test(`close under a lock: the abort is the last step of ${name}`, async ({ simulation, server, clerk, held }) => {
    await clerk.put("k", "x".repeat(500_000)); // The close then takes a while, to save a spare snapshot.
    let abortedAtMs = NaN;
    held.signal.addEventListener("abort", () => abortedAtMs = simulation.nowMs);
    const beganAtMs = simulation.nowMs;
    await Promise.all(Array.from({ length: calls }, () => server.close()));
    assertGreater(simulation.nowMs, beganAtMs);
    assertEquals(abortedAtMs, simulation.nowMs);
  });
}

test("close under a lock: the abort does not overtake the release by stopped work", async ({ server, held }) => {
  const closing = server.close();
  // Stopped work unwinds through its callers first.
  for (let depth = 0; depth < 20; depth++) await null;
  const [isReleased] = await Promise.all([held.release(), closing]);
  assertEquals(isReleased, true);
});

test("close under a lock: the abort fails no call that the node answers", async ({ server, clerk, held: { signal } }) => {
  const [color, rounds, nested] = await Promise.all([
    clerk.get("color", { signal }),
    clerk.increment("rounds", 1, { signal }),
    clerk.lock("nested", { signal }),
    server.close(),
  ]);
  assertEquals([color, rounds, nested.signal.aborted], ["blue", 1, true]);
});

test("close under a lock: a call in flight is answered before a listener closes its Clerk", async ({ server, clerk, held }) => {
  held.signal.addEventListener("abort", () => void clerk.close());
  const [rounds] = await Promise.all([clerk.increment("rounds"), server.close()]);
  assertEquals(rounds, 1);
});

Deno.test("close: a lock that is requested in the same turn is not granted, and is free at the next start", async () => {
  const options = { dataDir: "data", listen: "none", platform: new MemoryPlatform() };
  const server = await KvServer.start(options);
  const clerk = server.clerk();
  await clerk.put("color", "blue");
  const outcome = clerk.lock("job").then(() => "granted", (error) => error.code);
  await server.close();
  await clerk.close();
  assertEquals(await outcome, "unknown");

  await using restarted = await KvServer.start(options);
  await using next = restarted.clerk();
  assertEquals((await next.lockState("job")).token, 0);
});

slow.test("close under a lock: a due backup precedes the abort, which may end the process", async () => {
  using stack = new DisposableStack();
  const root = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  const backups = { directory: `${root}/backups` };
  Deno.mkdirSync(backups.directory);
  const saved = () => [...Deno.readDirSync(backups.directory)].map(({ name }) => name);
  const server = await KvServer.start({ dataDir: `${root}/data`, listen: "none", backups });
  await using clerk = server.clerk();
  await clerk.put("k", "v");
  const { signal } = await clerk.lock("job");
  let savedAtAbort: string[] = [];
  signal.addEventListener("abort", () => savedAtAbort = saved());
  await server.close();
  assertEquals([savedAtAbort.length, savedAtAbort], [1, saved()]);
});
