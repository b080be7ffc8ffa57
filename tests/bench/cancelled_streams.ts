/**
 * `deno task bench:streams [COUNT]` opens streams of quiet keys on a real node, and cancels each while it waits, as a
 * closed browser tab does. It prints the watches that are left, and the growth of the heap, which client and node share.
 *
 * @module
 */
import process from "node:process";
import { Clerk, KvServer } from "../../mod.ts";
import { realClock, sleep } from "../../raft/common/ports/clock.ts";
import { clerkWatchWaitMs } from "../../kv/limits.ts";

const count = Number(Deno.args[0] ?? 50_000);
const tabsAtOnce = 500;
const warmUpCount = 5_000;

await using stack = new AsyncDisposableStack();
const dataDir = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
const server = stack.use(await KvServer.start({ dataDir, listen: "127.0.0.1:0", onEvent() {} }));
const clerk = stack.use(new Clerk([server.address]));
/** Outlives the streams, as an app's signal for its shutdown does. */
const { signal } = new AbortController();

const kinds: Readonly<Record<string, (key: string) => AsyncIterable<unknown>>> = {
  follow: (key) => clerk.follow(key, { signal }),
  observe: (key) => clerk.election(key).observe({ signal }),
  watch: (key) => clerk.watch({ key }, { snapshot: "first", signal }),
};

async function openAndCancel(open: (key: string) => AsyncIterable<unknown>, total: number): Promise<void> {
  for (let done = 0; done < total; done += tabsAtOnce) {
    const readers = Array.from(
      { length: tabsAtOnce },
      (_, at) => ReadableStream.from(open(`k${done + at}`)).getReader(),
    );
    await Promise.all(readers.map((reader) => reader.read()));
    const pending = readers.map((reader) => reader.read());
    await sleep(realClock, 20);
    await Promise.all([...pending, ...readers.map((reader) => reader.cancel())]);
  }
}

/** Waits until abandoned polls have run out at the node, and returns the size of the live heap. */
async function settledHeapBytes(): Promise<number> {
  await sleep(realClock, clerkWatchWaitMs + 1_000);
  for (let round = 0; round < 3; round++) {
    Reflect.get(globalThis, "gc")();
    await sleep(realClock, 50);
  }
  return process.memoryUsage().heapUsed;
}

for (const [name, open] of Object.entries(kinds)) {
  await openAndCancel(open, warmUpCount);
  const before = await settledHeapBytes();
  await openAndCancel(open, count);
  const grownKb = Math.round((await settledHeapBytes() - before) / 1000);
  const { watches } = server.service.status().figures;
  console.log(`${name}: ${count} cancelled streams leave ${watches} watches, and the heap changes by ${grownKb} kB`);
}
