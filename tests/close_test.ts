/** Closing a client ends everything that it started. One table covers each client and each handle that it gives out. */
import { assert, assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import {
  Barrier,
  type Clerk,
  KvServer,
  Lock,
  MemoryPlatform,
  ShardClerk,
  ShardController,
  TokensClient,
} from "../mod.ts";
import { TestClock } from "../kv/server/test_clock.ts";
import type { Clock, Timer } from "../raft/common/ports/clock.ts";
import { Simulation } from "../raft/testing/mod.ts";
import { assertCode } from "./kv/assert_code.ts";
import { inWorld } from "./kv/shards/in_world.ts";
import { Diaries } from "./raft/replicate/jobs/diaries.ts";
import { KvCluster } from "./support/simulated_cluster.ts";
import { slow } from "./support/slow.ts";

/** Starts something. The promise settles when that has ended, as a call does or with the abort of a handle's signal. */
type Start<Client> = (client: Client, key: string) => Promise<unknown>;

/** How it must end when the client closes, and how it must end on a closed client. The default is "closed". */
type Row<Client> = readonly [start: Start<Client>, whenClosing?: string, afterwards?: string];

const hourMs = 3_600_000;

function aborted({ signal }: { readonly signal: AbortSignal }): Promise<never> {
  return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
}

/** Other clients hold the lock and lead the election of this name. */
const taken = "taken";

const clerkRows: Record<string, Row<Clerk | ShardClerk>> = {
  "a lock": [(clerk, key) => clerk.lock(key, { leaseMs: hourMs }).then(aborted), "lockLost"],
  "a lock from tryAcquire": [
    (clerk, key) => new Lock(clerk, key).tryAcquire().then((held) => aborted(held!)),
    "lockLost",
  ],
  "a waiter for a lock": [(clerk) => clerk.lock(taken, { timeoutMs: hourMs })],
  "a lease without keys": [(clerk) => clerk.lease({ ttlMs: hourMs }).then(aborted), "leaseLost"],
  "a lease with a key": [async (clerk, key) => {
    await using lease = await clerk.lease({ ttlMs: hourMs });
    await clerk.put(`leased/${key}`, "", { lease: lease.id });
    await aborted(lease);
  }, "leaseLost"],
  "a leadership": [(clerk, key) => clerk.election(key).campaign("").then(aborted), "lockLost"],
  "the work of lead()": [(clerk, key) => clerk.election(key).lead(aborted), "lockLost"],
  "a leader in run()": [(clerk, key) => clerk.election(key).run(aborted), "done", "done"],
  "a candidate in run()": [(clerk) => clerk.election(taken).run(aborted), "done", "done"],
  "an observer": [(clerk) => Array.fromAsync(clerk.election(taken).observe())],
  "a watch of a key": [(clerk, key) => Array.fromAsync(clerk.watch({ key }))],
  "a watch of a prefix": [(clerk, prefix) => Array.fromAsync(clerk.watch({ prefix }))],
  "follow()": [(clerk, key) => Array.fromAsync(clerk.follow(key))],
  "a mirror": [(clerk, prefix) => clerk.mirror({ prefix }).then(aborted)],
};

/** A clock that knows the timers which would keep a process alive. */
class CountingClock implements Clock {
  readonly isRunning = true;
  readonly timers = new Set<Timer>();
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  monotonicMs(): number {
    return this.#clock.monotonicMs();
  }

  wallMs(): number {
    return this.#clock.wallMs();
  }

  after(delayMs: number, callback: () => void): Timer {
    const unref = (): void => void this.timers.delete(timer);
    const timer = this.#clock.after(delayMs, () => (unref(), callback()));
    this.timers.add(timer);
    return { cancel: () => (unref(), timer.cancel()), unref };
  }
}

/** Checks each row on a client of its own. No virtual time passes between the end of `close()` and the checks. */
async function check<Client extends AsyncDisposable>(
  simulation: Simulation,
  rows: Record<string, Row<Client>>,
  open: (clock: Clock, machine: string) => Client | Promise<Client>,
): Promise<void> {
  const found: Record<string, string> = {};
  const wanted: Record<string, string> = {};
  for (const [name, [start, whenClosing = "closed", afterwards = "closed"]] of Object.entries(rows)) {
    const clock = new CountingClock(simulation.clock);
    const client = await open(clock, name);
    const track = (): { outcome: string } => {
      const state = { outcome: "running" };
      start(client, name).then(() => "done", (error) => error.code ?? error.reason ?? error.message)
        .then((outcome) => state.outcome = outcome);
      return state;
    };
    const first = track();
    await simulation.sleep(700);
    assertEquals(first.outcome, "running", name);
    await client[Symbol.asyncDispose]();
    await simulation.sleep(0);
    const atClose = `${first.outcome}, ${clock.timers.size} timers`;
    const second = track();
    await simulation.sleep(1);
    found[name] = `${atClose}; then ${second.outcome}, ${clock.timers.size} timers`;
    wanted[name] = `${whenClosing}, 0 timers; then ${afterwards}, 0 timers`;
  }
  assertEquals(found, wanted);
}

async function checkClerk(
  simulation: Simulation,
  other: Clerk | ShardClerk,
  open: (clock: Clock, machine: string) => Clerk | ShardClerk,
): Promise<void> {
  await other.lock(taken, { leaseMs: hourMs });
  await other.election(taken, { leaseMs: hourMs }).campaign("");
  await check(simulation, clerkRows, open);
  assert((await other.lockState("a lock")).token > 0, "closing releases no lock");
  assertEquals(await other.count({ prefix: "leased/" }), 1, "closing revokes no lease");
  await checkLaterCalls(simulation, other, open(simulation.clock, "later calls"));
}

/** A waiter keeps the connections open until it has left its queue. No other call may use them meanwhile. */
async function checkLaterCalls(
  simulation: Simulation,
  other: Clerk | ShardClerk,
  clerk: Clerk | ShardClerk,
): Promise<void> {
  const handles = [await clerk.lock("held"), await clerk.lease()];
  const leadership = await clerk.election("led").campaign("");
  await using _disposedLock = await clerk.lock("disposed");
  await using _disposedLease = await clerk.lease();
  const blocker = await other.lock("queue");
  const waiting = assertCode(clerk.lock("queue"), "closed");
  await simulation.sleep(700);
  const closing = clerk.close();
  assertEquals([...handles.map(({ isHeld }) => isHeld), leadership.isLeader], [false, false, false]);
  const calls = [
    clerk.put("late", "x"),
    clerk.put("late", "x", { idempotencyKey: "late" }),
    clerk.get("late"),
    clerk.count({ prefix: "" }),
    leadership.resign(),
    ...handles.map((handle) => handle.release()),
  ];
  const outcomes = await Promise.all(calls.map((call) => call.then(() => "done", (error) => error.code)));
  assertEquals(outcomes, calls.map(() => "closed"));
  await Promise.all([closing, waiting]);
  for (const handle of handles) assertEquals(await handle.release(), false, "a second release");
  assertEquals(await other.get("late"), "");
  await blocker.release();
  assertEquals((await other.lockState("queue")).token, 0, "the waiter has left");
}

slow.test("close: a Clerk", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new KvCluster(simulation, { size: 1 });
    await cluster.startAll();
    const open = (clock: Clock, machine: string): Clerk => cluster.client(machine, { clock });
    await checkClerk(simulation, cluster.client(), open);
    await check(simulation, {
      "a barrier": [(clerk, key) => new Barrier(clerk, key, 2).enter(), "unknown", "unknown"],
    }, open);
    await cluster.stopAll();
    await check(simulation, {
      "updates in line": [(clerk, key) => Promise.all([1, 2, 3].map(() => clerk.update(key, () => "x")))],
      "a scan": [(clerk, prefix) => Array.fromAsync(clerk.scan({ prefix }))],
    }, open);
    await check<TokensClient>(
      simulation,
      { "a list of tokens": [(tokens) => tokens.list()] },
      (clock, machine) => new TokensClient(["absent:7001"], portsOf(simulation, machine, clock)),
    );
  });
});

/** Starts a server that counts as one in memory. The network of `inMemory()` itself delivers in real time. */
function startAsInMemory(simulation: Simulation, clock: Clock): Promise<KvServer> {
  const { network, random } = simulation.process("n1").start();
  const platform = Object.assign(new MemoryPlatform({ clock: new TestClock(clock), random }), { network });
  return KvServer.start({ dataDir: "data", platform });
}

slow.test("close: an in-memory server ends run() and a mirror", async () => {
  const server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const mirror = await clerk.mirror({ prefix: "" });
  const ended = [clerk.election("e").run(aborted), assertCode(aborted(mirror), "closed")];
  await server.close();
  await Promise.all(ended);
});

slow.test("close: a server without a port ends the work of its Clerks, and leaves no timer", async () => {
  const rows: Record<string, Row<Clerk>> = {
    ...clerkRows,
    "a waiter for a lock": [(clerk) => clerk.lock(taken)],
    "a barrier": [(clerk, key) => new Barrier(clerk, key, 2).enter()],
    "many watches": [(clerk, key) => Promise.all(Array.from({ length: 50 }, () => clerk.watch({ key }).next()))],
    "a mirror": [(clerk, prefix) => clerk.mirror({ prefix }).then(aborted), "closed"],
    "a loop of run()": [async (clerk, key) => {
      for (let round = 0; round < 3; round++) await clerk.election(key).run(aborted);
    }],
    "lead() in the background": [(clerk, key) => Promise.resolve(void clerk.election(key).lead(aborted)), "done"],
  };
  // What could end only with an error stays pending.
  for (const [name, [start, whenClosing = "running"]] of Object.entries(rows)) {
    using simulation = new Simulation({ seed: 1 });
    await simulation.run(async () => {
      const clock = new CountingClock(simulation.clock);
      const server = await startAsInMemory(simulation, clock);
      await server.clerk().lock(taken, { leaseMs: hourMs });
      await server.clerk().election(taken, { leaseMs: hourMs }).campaign("");
      let outcome = "running";
      start(server.clerk(), name).then(() => outcome = "done", (error) => outcome = error.code);
      await simulation.sleep(700);
      await server.close();
      await simulation.sleep(500);
      assertEquals([outcome, clock.timers.size], [whenClosing, 0], name);
    });
  }
});

slow.test("close: after a server without a port, the release of an unwanted lock leaves no timer", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const clock = new CountingClock(simulation.clock);
    const server = await startAsInMemory(simulation, clock);
    await using clerk = server.clerk({ network: simulation.process("client").start().network });
    const releasing = Promise.withResolvers<void>();
    const releaseLock = clerk.releaseLock.bind(clerk);
    using _lostRelease = stub(clerk, "releaseLock", (...args) => {
      simulation.network.block("client", "n1");
      releasing.resolve();
      return releaseLock(...args);
    });
    const stop = new AbortController();
    const outcome = clerk.lock("unwanted", { signal: stop.signal, leaseMs: 60_000 }).catch(({ code }) => code);
    stop.abort();
    await releasing.promise;
    await server.close();
    await simulation.sleep(5_000);
    assertEquals([await outcome, clock.timers.size], ["aborted", 0]);
  });
});

Deno.test("close: after a server without a port, calls end by their timeout, their signal or their Clerk", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const server = await startAsInMemory(simulation, simulation.clock);
    const clerk = server.clerk();
    const held = await clerk.lock(taken);
    const stop = new AbortController();
    const waiters = [
      assertCode(clerk.lock(taken, { timeoutMs: 5_000 }), "timeout"),
      assertCode(clerk.lock(taken, { signal: stop.signal }), "aborted"),
      assertCode(clerk.lock(taken), "closed"),
    ];
    await simulation.sleep(700);
    await server.close();
    assertEquals(await held.release(), false);
    await assertCode(clerk.put("late", ""), "timeout");
    await assertCode(clerk.mirror({ prefix: "" }), "timeout");
    stop.abort();
    await clerk.close();
    await Promise.all(waiters);
  });
});

Deno.test("close: a server without a port holds on to a Clerk only during its background work", async () => {
  await using server = await KvServer.inMemory();
  const listeners = new Set<unknown>();
  using _onGone = stub(server.service.ownNode, "onGone", (listener) => {
    listeners.add(listener);
    return () => void listeners.delete(listener);
  });
  await using clerk = server.clerk();
  const held = await clerk.lock("a");
  assertEquals(listeners.size, 1);
  await held.release();
  await clerk.follow("a").next();
  await (await clerk.mirror({ prefix: "" })).close();
  const stop = new AbortController();
  await clerk.election("a").run(() => stop.abort(), { signal: stop.signal });
  assertEquals(listeners.size, 0);
});

function portsOf(simulation: Simulation, machine: string, clock: Clock) {
  const { network, random } = simulation.process(machine).start();
  return { network, random, clock };
}

slow.test("close: a ShardClerk and a ShardController", () =>
  inWorld({ groups: [1], servers: 1 }, async (world, simulation) => {
    const openClerk = (clock: Clock, machine: string): ShardClerk =>
      new ShardClerk(world.controllers, portsOf(simulation, machine, clock));
    await check(simulation, { "a call before the first group": [(clerk) => clerk.get("k")] }, openClerk);
    await world.controller().join(world.groups(1));
    await checkClerk(simulation, world.clerk(), openClerk);
    await check<ShardController>(simulation, {
      "settled()": [(controller) => controller.settled(100)],
      "join() of a silent group": [(controller) => controller.join({ 2: ["absent:7001"] }, { timeoutMs: hourMs })],
    }, (clock, machine) => new ShardController(world.controllers, portsOf(simulation, machine, clock)));
  }));

type App = ReturnType<Diaries["client"]>;

slow.test("close: a client of connect()", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new Diaries(simulation, { size: 1 });
    await cluster.startAll();
    const open = (clock: Clock, machine: string): App => cluster.client(machine, { clock });
    await check(simulation, {
      "follow()": [(app) => Array.fromAsync(app.follow(({ notes }) => notes)), "done", "done"],
    }, open);
    await cluster.stopAll();
    await check(simulation, {
      "a call": [(app) => app.call.note("")],
      "a read": [(app) => app.read(({ notes }) => notes)],
      "a list of jobs": [(app) => Array.fromAsync(app.jobs.list())],
    }, open);
  });
});
