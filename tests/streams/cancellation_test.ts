/** Every async iterable of the API ends at once when it is cancelled while it waits, and leaves nothing behind. */
import { assert, assertEquals, assertGreater, assertRejects } from "@std/assert";
import { Readable } from "node:stream";
import { keyvStore } from "../../kv/adapters/mod.ts";
import { Clerk, ClerkError, type ShardClerk } from "../../kv/mod.ts";
import { clerkWatchWaitMs } from "../../kv/limits.ts";
import { slow } from "../support/slow.ts";
import { setThresholds } from "../support/thresholds.ts";
import { type App, type Deployment, stores, withApp, withShardedStore } from "./stores.ts";

type Stream = AsyncIterable<unknown>;
type Streams = Readonly<Record<string, Stream>>;

/** The streams of a client. An endless one waits for a change, and a finite one only during an outage. */
interface Table {
  readonly endless: Streams;
  readonly finite: Streams;
}

function tableOfStore(clerk: Clerk | ShardClerk): Table {
  const keyv = keyvStore(clerk) as unknown as { iterator(): Stream };
  return {
    endless: {
      "watch of a key": clerk.watch({ key: "quiet" }),
      "watch of a prefix": clerk.watch({ prefix: "quiet/" }, { snapshot: "first" }),
      "watchJson": clerk.watchJson({ key: "quiet" }),
      "follow": clerk.follow("quiet"),
      "follow with a signal": clerk.follow("quiet", { signal: new AbortController().signal }),
      "observe": clerk.election("quiet").observe(),
      "observe with a signal": clerk.election("quiet").observe({ signal: new AbortController().signal }),
    },
    finite: {
      "scan": clerk.scan(),
      "scan with a signal": clerk.scan({ signal: new AbortController().signal }),
      "scanJson": clerk.scanJson(),
      "Queue.failed": clerk.queue("queues/{quiet}").failed(),
      "Keyv's iterator": keyv.iterator(),
      ...clerk instanceof Clerk && { "snapshot": clerk.snapshot(), "leases": clerk.leases() },
    },
  };
}

function tableOfApp({ cluster }: App): Table {
  const client = cluster.client();
  return {
    endless: { "follow": client.follow(({ count }) => count) },
    finite: { "jobs.list": client.jobs.list() },
  };
}

/** Reads a stream to its end, and returns a function that cancels it and waits for both to finish. */
type Consumer = (stream: Stream) => () => Promise<unknown>;

async function drain(next: () => Promise<{ readonly done?: boolean | undefined }>): Promise<void> {
  while (!(await next()).done);
}

const consumers: Readonly<Record<string, Consumer>> = {
  "return()": (stream) => {
    const iterator = stream[Symbol.asyncIterator]();
    const reading = drain(() => iterator.next());
    return () => Promise.all([reading, iterator.return!()]);
  },
  "await using": (stream) => {
    const iterator = stream as AsyncGenerator<unknown>;
    const reading = drain(() => iterator.next());
    return () => Promise.all([reading, iterator[Symbol.asyncDispose]()]);
  },
  "ReadableStream.from": (stream) => {
    const reader = ReadableStream.from(stream).getReader();
    const reading = drain(() => reader.read());
    return () => Promise.all([reading, reader.cancel()]);
  },
  "Node's Readable.from": (stream) => {
    // A Node stream cannot carry the null of `observe`, so this one passes on no value.
    const iterator = stream as AsyncGenerator<unknown>;
    const readable = Readable.from({
      [Symbol.asyncIterator]: () => ({
        next: () => drain(() => iterator.next()).then(() => ({ done: true, value: undefined } as const)),
        return: iterator.return.bind(iterator),
        throw: iterator.throw?.bind(iterator),
      }),
    });
    const closed = new Promise((resolve) => readable.on("error", () => {}).on("close", resolve).resume());
    return () => {
      readable.destroy(new Error("the client has disconnected"));
      return closed;
    };
  },
};

/** Starts to read the streams, cancels them after `whileWaiting`, and checks that they end without any delay. */
async function assertEndAtOnce(
  { simulation }: Deployment,
  streams: Streams,
  consume: Consumer,
  whileWaiting?: () => Promise<void>,
): Promise<void> {
  const cancellations = new Map(Object.entries(streams).map(([name, stream]) => [name, consume(stream)]));
  await simulation.sleep(2_000);
  await whileWaiting?.();
  for (const [name, cancel] of cancellations) void cancel().then(() => cancellations.delete(name));
  await simulation.sleep(1);
  assertEquals([...cancellations.keys()], []);
}

/** Checks that the client sends no more requests, for longer than any poll takes. */
async function assertSilent({ simulation }: Deployment): Promise<void> {
  let requests = 0;
  simulation.network.intercept(({ from, kind }) => {
    if (from === "client" && kind === "request") requests++;
    return null;
  });
  await simulation.sleep(2 * clerkWatchWaitMs);
  assertEquals(requests, 0);
}

async function assertEndInOutage(deployment: Deployment, table: () => Table, consume: Consumer): Promise<void> {
  deployment.killAll();
  const { endless, finite } = table();
  await assertEndAtOnce(deployment, { ...endless, ...finite }, consume);
  await deployment.startAll();
  await assertSilent(deployment);
}

for (const [how, consume] of Object.entries(consumers)) {
  for (const [name, withStore] of Object.entries(stores)) {
    slow.test(`${name}: ${how} ends a stream that waits for a change`, async () => {
      // A watch leaves a set with a message. A poll of its own cannot be withdrawn, and runs out at the server.
      for (const [ownPolls, lingerMs] of [[0, 100], [100, clerkWatchWaitMs]] as const) {
        using _thresholds = setThresholds({ "kvWatchSet.ownPolls": ownPolls });
        await withStore(async (store) => {
          const { endless } = tableOfStore(store.clerk());
          await assertEndAtOnce(store, endless, consume, async () => assertGreater(await store.watches(), 0));
          await store.simulation.sleep(lingerMs);
          assertEquals(await store.watches(), 0);
          await assertSilent(store);
        });
      }
    });

    slow.test(`${name}: ${how} ends a stream that waits for the cluster`, () =>
      withStore((store) => assertEndInOutage(store, () => tableOfStore(store.clerk()), consume)));
  }

  slow.test(`connect(): ${how} ends a stream that waits for a change, or for the cluster`, () =>
    withApp(async (app) => {
      const onNode = app.cluster.server("n1").follow(({ count }) => count);
      await assertEndAtOnce(app, { ...tableOfApp(app).endless, onNode }, consume);
      await app.simulation.sleep(100);
      await assertSilent(app);
      await assertEndInOutage(app, () => tableOfApp(app), consume);
    }));
}

slow.test("ShardClerk: a watch that fails at one group stops asking the others", () =>
  withShardedStore(async (store) => {
    const rights = { read: true, write: true, admin: true, prefix: null };
    await store.tokens().add({ ...rights, name: "ops" });
    const silent = store.machines.at(-1)!;
    store.simulation.network.block("client", silent);
    const failure = await assertRejects(() => store.clerk().watch({ prefix: "" }).next(), ClerkError);
    assertEquals(failure.code, "forbidden");
    store.simulation.network.unblock("client", silent);
    await assertSilent(store);
  }));

for (const [name, withStore] of Object.entries(stores)) {
  slow.test(`${name}: a generator starts at its first next(), which reports a wrong option`, () =>
    withStore(async (store) => {
      const clerk = store.clerk();
      const unread = [clerk.follow("a"), clerk.election("a").observe(), clerk.scan(), clerk.scanJson()];
      await assertSilent(store);
      for (const stream of unread) assert((await stream.return!()).done);
      const options = { signal: "no" as never };
      const wrong = [clerk.follow("a", options), clerk.election("a").observe(options), clerk.scanJson(options)];
      for (const stream of wrong) await assertRejects(() => stream.next(), ClerkError, "give an AbortSignal");
    }));
}
