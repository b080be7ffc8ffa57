/**
 * Measures how soon one client notices another's write on a quiet cluster. Load would hide whatever waits for a timer.
 * All clusters run throughout and take turns, so that a change in the machine's speed affects them alike.
 *
 * @module
 */
import { setTimeout as delay } from "node:timers/promises";
import { type Clerk, replicate, type ShardClerk } from "../../../mod.ts";
import { eventsOf } from "../../kv/http/client.ts";
import { startApiCluster } from "../../support/api_cluster.ts";
import { freeAddress } from "../../support/free_ports.ts";
import { ShardedProcesses } from "../../support/sharded_processes.ts";
import { inTurns, median } from "../measure.ts";
import { EtcdCluster, etcdServer } from "../peers/etcd.ts";
import { missingPackages } from "../peers/processes.ts";
import type { Findings } from "../report.ts";
import type { Sizes } from "../sizes.ts";

/** A write, and the reaction that already waits for it. */
interface Trial {
  write(): Promise<unknown>;
  readonly reaction: Promise<unknown>;
}

/** Prepares the next trial. */
type Subject = () => Trial;
type Subjects = Readonly<Record<string, Subject>>;

/** Trials of each subject for each of `--seconds`. */
const trialsPerSecond = 14;
/** Trials without a pause, for the JIT compiler. Each may wait for a tick, as they use up the commit notices. */
const warmUpsPerSecond = 100;
/** A pause lasts one to two heartbeat intervals, so that writes fall anywhere between two heartbeats. */
const minPauseMs = 50;

export async function reactions({ seconds }: Sizes): Promise<Findings> {
  await using cleanup = new AsyncDisposableStack();
  const named = {
    ...await storeSubjects(cleanup),
    ...await shardSubjects(cleanup),
    ...await replicateSubjects(cleanup),
    ...await etcdSubjects(cleanup),
  };
  const subjects = Object.values(named);
  await Promise.all(subjects.map(async (subject) => {
    for (let done = 0; done < warmUpsPerSecond * seconds; done++) await measure(subject, 0);
  }));
  const trials = Math.ceil(trialsPerSecond * seconds);
  const results = await inTurns(subjects, trials, (subject) => measure(subject, minPauseMs * (1 + Math.random())));
  const rows = Object.keys(named).map((name, at) => {
    const times = results[at] ?? [];
    const writeMs = median(times.map((time) => time.writeMs));
    const reactionsMs = times.map((time) => time.reactionMs);
    return [name, writeMs, median(reactionsMs), Math.max(...reactionsMs), median(reactionsMs) / writeMs];
  });
  return {
    tables: [{
      title: "Reactions on a quiet cluster",
      note: `three nodes; ${trials} trials, timed from the start of the write; the nodes of replicate() share one ` +
        "process; etcd is called through its JSON gateway; the goal for a watch on a follower is a ratio of 1.3",
      columns: ["reaction", "write p50 ms", "reaction p50 ms", "max ms", "ratio"],
      rows,
    }],
    charts: [],
  };
}

async function measure(subject: Subject, pauseMs: number): Promise<{ writeMs: number; reactionMs: number }> {
  const { write, reaction } = subject();
  const hasReacted = await Promise.race([reaction.then(() => true), delay(pauseMs, false)]);
  if (hasReacted) throw new Error("Cannot measure a reaction: it came before its write");
  const startMs = performance.now();
  const elapsedMs = (): number => performance.now() - startMs;
  const [writeMs, reactionMs] = await Promise.all([write().then(elapsedMs), reaction.then(elapsedMs)]);
  return { writeMs, reactionMs };
}

async function storeSubjects(cleanup: AsyncDisposableStack): Promise<Subjects> {
  const { cluster, apis } = await startApiCluster(cleanup);
  const leader = await cluster.leader();
  const follower = cluster.ids.find((id) => id !== leader) ?? "";
  const writer = cleanup.use(cluster.client(leader));
  const reader = cleanup.use(cluster.client(follower));
  let changed = Promise.withResolvers<unknown>();
  cleanup.use(await reader.mirror({ prefix: "mirror" }, { onChange: (keys) => changed.resolve(keys) }));
  const events = eventsOf(await fetch(`http://${apis[follower]}/v1/watch?key=http`));
  return {
    "watch on the leader": await watching(cleanup, writer, cleanup.use(cluster.client(leader)), "leader"),
    "watch on a follower": await watching(cleanup, writer, reader, "follower"),
    "mirror on a follower": () => {
      changed = Promise.withResolvers();
      return { write: () => writer.put("mirror", "v"), reaction: changed.promise };
    },
    "follow() of a key on a follower": await iterating(cleanup, reader.follow("key"), () => writer.put("key", "v")),
    "HTTP watch on a follower": await iterating(
      cleanup,
      events,
      () => send("PUT", `http://${apis[leader]}/v1/kv/http`, "v"),
    ),
    "handover of a lock": await handingOver(cleanup, [writer, reader], (clerk) => clerk.lock("lock")),
    "handover of an election": await handingOver(
      cleanup,
      [writer, reader],
      (clerk) => clerk.election("e").campaign("v"),
    ),
  };
}

async function shardSubjects(cleanup: AsyncDisposableStack): Promise<Subjects> {
  const names = ["a1", "a2", "a3"];
  const store = cleanup.use(ShardedProcesses.start({ 1: names }));
  await store.untilListening();
  await store.join(1, ...names);
  return {
    "watch of all shards": await watching(cleanup, cleanup.use(store.clerk()), cleanup.use(store.clerk()), "k"),
  };
}

async function replicateSubjects(cleanup: AsyncDisposableStack): Promise<Subjects> {
  const directory = cleanup.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
  const peers = { n1: freeAddress(), n2: freeAddress(), n3: freeAddress() };
  const program = { state: () => ({ count: 0 }), commands: { add: (state: { count: number }) => ++state.count } };
  const start = async ([id, listen]: [string, string]) =>
    cleanup.use(await replicate({ ...program, id, listen, peers, dataDir: `${directory}/${id}`, onEvent() {} }));
  const nodes = await Promise.all(Object.entries(peers).map(start));
  await nodes[0]?.call.add();
  const [writer, reader] = nodes.filter((node) => node.status().role !== "leader");
  if (writer === undefined || reader === undefined) throw new Error("Cannot measure follow(): two nodes lead");
  const counts = reader.follow(({ count }) => count);
  return { "follow() of replicate() on a follower": await iterating(cleanup, counts, () => writer.call.add()) };
}

async function etcdSubjects(cleanup: AsyncDisposableStack): Promise<Subjects> {
  const missing = await missingPackages(etcdServer);
  if (missing.length > 0) {
    console.error(`Skipping etcd's reactions; on Debian: apt-get install ${missing.join(" ")}`);
    return {};
  }
  const etcd = cleanup.use(await EtcdCluster.start());
  const leader = await etcd.leaderUrl();
  const follower = etcd.urls.split(",").find((url) => url !== leader) ?? "";
  const watchingAt = async (url: string): Promise<Subject> => {
    const key = btoa(url);
    const stream = await fetch(`${url}/v3/watch`, {
      method: "POST",
      body: JSON.stringify({ create_request: { key } }),
    });
    const put = JSON.stringify({ key, value: btoa("v") });
    return await iterating(cleanup, linesOf(stream), () => send("POST", `${leader}/v3/kv/put`, put));
  };
  return {
    [`${etcd.name}: watch on the leader`]: await watchingAt(leader),
    [`${etcd.name}: watch on a follower`]: await watchingAt(follower),
  };
}

function watching(
  cleanup: AsyncDisposableStack,
  writer: Clerk | ShardClerk,
  reader: typeof writer,
  prefix: string,
): Promise<Subject> {
  return iterating(cleanup, reader.watch({ prefix }, { snapshot: "first" }), () => writer.put(prefix, "v"));
}

/** `items` must yield once when it has started, and then once for each write. */
async function iterating(
  cleanup: AsyncDisposableStack,
  items: AsyncIterator<unknown>,
  write: Trial["write"],
): Promise<Subject> {
  // Not awaited: after a failure, a generator would wait for its next item.
  cleanup.defer(() => void items.return?.().catch(() => {}));
  await items.next();
  return () => ({ write, reaction: items.next() });
}

/** Two clients take turns: one releases what the other waits for. */
async function handingOver(
  cleanup: AsyncDisposableStack,
  clerks: [holder: Clerk, waiter: Clerk],
  acquire: (clerk: Clerk) => Promise<AsyncDisposable>,
): Promise<Subject> {
  let held = await acquire(clerks[0]);
  const release = async (): Promise<void> => await held[Symbol.asyncDispose]();
  cleanup.defer(release);
  const takeOver = async (): Promise<void> => {
    clerks.reverse();
    held = await acquire(clerks[0]);
  };
  return () => ({ write: release, reaction: takeOver() });
}

async function send(method: string, url: string, body: string): Promise<void> {
  const response = await fetch(url, { method, body });
  const text = await response.text();
  if (!response.ok) throw new Error(`Cannot ${method} ${url}: ${text}`);
}

async function* linesOf({ body }: Response): AsyncGenerator<string> {
  let rest = "";
  for await (const text of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    const lines = (rest + text).split("\n");
    rest = lines.pop() ?? "";
    yield* lines;
  }
}
