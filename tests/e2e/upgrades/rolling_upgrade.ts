/**
 * A rolling upgrade from an earlier release to the current release, while clients write and contend for a lock. One
 * node is rolled back before the upgrade is finished. The store is at 60 % of its quota, and a release with a new cluster
 * version has too little memory for it. The nodes and clients of both releases are real processes.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { Clerk, ClerkError, MembersClient } from "../../../mod.ts";
import { separateTtlsSince } from "../../../kv/version.ts";
import { currentVersion } from "../../../raft/core/version.ts";
import { unpackBundle } from "../../releases/bundle.ts";
import { until } from "../../support/until.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { StreamedText } from "./streamed_text.ts";
import { WatchedQueue } from "./watched_queue.ts";

/** The number of Clerks in each client process. */
const clerks = 4;

/**
 * The maximum duration of a call, in milliseconds. Calls stay short because a leader transfers its leadership when it
 * receives SIGTERM.
 */
const longestCallMs = 5_000;

const now = new URL("../../../mod.ts", import.meta.url).href;

/** A heap with which earlier releases choose a quota of about 6 MiB. */
const smallHeap = "--v8-flags=--max-old-space-size=64,--max-semi-space-size=4";

/** Imitates a container in which the current release wants a quota of 2 MiB, and turns off the automatic switch. */
const inContainer = `
(await import("node:process")).default.constrainedMemory = () => 64 * 2 ** 20;
options.upgradeAfterMs = Infinity;
`;

/** The program of a node. Arguments: `ID PEERS DIRECTORY`. */
const nodeProgram = (release: string, isInContainer: boolean): string => `
import { KvServer } from "${release}";
const [id, peersText, dataDir] = Deno.args;
const peers = JSON.parse(peersText);
const options = { id, listen: peers[id], peers, dataDir, maxRaftState: 200_000 };
${isInContainer ? inContainer : ""}
const server = await KvServer.start(options);
Deno.addSignalListener("SIGTERM", async () => {
  await server[Symbol.asyncDispose]();
  Deno.exit(0);
});
`;

/**
 * The program of a client process. Arguments: `NAME SERVERS HOLDER_FILE`. Each Clerk appends to its own key and
 * verifies that it reads back each append exactly once. Each Clerk also appends to a shared key. Two more Clerks take
 * turns at a lock. The holder creates HOLDER_FILE and removes it before releasing the lock, so a second holder would
 * find the file. The process prints the number of completed calls, and exits when its input closes.
 */
const clientProgram = (release: string): string => `
import * as balsa from "${release}";
const { Clerk, Lock } = balsa;
const [name, servers, holderFile] = Deno.args;
let [calls, turns, longestMs, isOver] = [0, 0, 0, false];
const timeoutMs = ${longestCallMs};
const run = async (key) => {
  await using clerk = new Clerk(servers.split(","), { timeoutMs });
  let expected = "";
  let counted = 0;
  for (let serial = 0; !isOver; serial++) {
    const timed = async (call) => {
      const startedMs = performance.now();
      const outcome = await call;
      longestMs = Math.max(longestMs, performance.now() - startedMs);
      calls++;
      return outcome;
    };
    const isPut = serial % 50 === 0;
    await timed(isPut ? clerk.put(key, serial + " ") : clerk.append(key, serial + " "));
    expected = (isPut ? "" : expected) + serial + " ";
    const found = await timed(clerk.get(key));
    if (found !== expected) throw new Error(key + " is " + found + ", not " + expected);
    await timed(clerk.append("shared", key + ";"));
    counted++;
  }
  return [key, counted];
};
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const contend = async () => {
  await using clerk = new Clerk(servers.split(","), { timeoutMs });
  for (; !isOver; turns++) {
    const held = await new Lock(clerk, "job", { leaseMs: 30_000 }).acquire();
    // This throws if another client holds the lock.
    Deno.writeTextFileSync(holderFile, name, { createNew: true });
    await pause(20);
    Deno.removeSync(holderFile);
    if (!await held.release()) throw new Error("the lock was lost");
    await pause(100 * Math.random());
  }
};
const contending = Lock === undefined ? [] : [contend(), contend()];
const running = Promise.all(Array.from({ length: ${clerks} }, (_, at) => run(name + at)));
Promise.all([running, ...contending]).catch((error) => {
  console.log(JSON.stringify({ calls, turns, longestMs, problem: String(error) }));
  Deno.exit(1);
});
const timer = setInterval(() => console.log(JSON.stringify({ calls, turns, longestMs })), 50);
for await (const _ of Deno.stdin.readable);
isOver = true;
const counted = Object.fromEntries(await running);
await Promise.all(contending);
clearInterval(timer);
console.log(JSON.stringify({ calls, turns, longestMs, counted }));
`;

/** The latest report of a client process. */
interface Progress {
  readonly calls: number;
  /** How often the process has held the lock. */
  readonly turns: number;
  readonly longestMs: number;
  readonly problem?: string;
  /** The number of appends to the shared key, by client. */
  readonly counted?: Readonly<Record<string, number>>;
}

const denoRun = ["run", "-qA", "--no-check", "--no-config"];

/** A process that runs several Clerks. */
class ClientProcess {
  progress: Progress = { calls: 0, turns: 0, longestMs: 0 };
  readonly #child: Deno.ChildProcess;
  readonly #read: Promise<void>;

  constructor(program: string, name: string, servers: readonly string[], holderFile: string) {
    const args = [...denoRun, program, name, servers.join(","), holderFile];
    this.#child = new Deno.Command(Deno.execPath(), { args, stdin: "piped", stdout: "piped" }).spawn();
    this.#read = this.#follow();
  }

  async #follow(): Promise<void> {
    let rest = "";
    for await (const text of this.#child.stdout.pipeThrough(new TextDecoderStream())) {
      const lines = (rest + text).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) this.progress = JSON.parse(line);
    }
  }

  async finish(): Promise<Progress> {
    await this.#child.stdin.close();
    await this.#read;
    await this.#child.status;
    return this.progress;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    try {
      this.#child.kill("SIGKILL");
    } catch (error) {
      if (!(error instanceof TypeError)) throw error; // The process has already exited.
    }
    await this.#child.stdin.close().catch(() => {});
    await this.#read;
    await this.#child.status;
  }
}

/** Writes the node and client programs for both releases. `bundle` is the URL of the earlier one. */
async function writePrograms(directory: string, earlier: EarlierRelease, bundle: string): Promise<void> {
  // Only a pending switch of the cluster version keeps the quota from dropping.
  const keepsQuota = earlier.clusterVersion < currentVersion;
  for (const [name, release] of [["first", bundle], ["now", now]] as const) {
    await Deno.writeTextFile(`${directory}/${name}_node.ts`, nodeProgram(release, release === now && keepsQuota));
    await Deno.writeTextFile(`${directory}/${name}_clients.ts`, clientProgram(release));
  }
}

/** The release to upgrade from. */
interface EarlierRelease {
  /** The version that names the release in `tests/releases/releases.json`. */
  readonly name: string;
  readonly clusterVersion: number;
  /** Whether the test ends by finishing the upgrade, while the clients of both releases contend for the lock. */
  readonly switchesVersion: boolean;
  /** Whether the load includes a queue and watches, and the test ends by rolling all nodes back. */
  readonly isRoundTrip?: boolean;
  /** Whether the load includes text in many scripts, which a page follows through an event stream. */
  readonly hasText?: boolean;
}

/** Fills the store to 60 % of its quota, and returns the quota. */
async function fillStore(clerk: Clerk, nodes: ProcessCluster): Promise<number> {
  let quotaBytes = 0;
  await until("the leader to set the quota", async () => {
    quotaBytes = (await nodes.status("n1"))?.quotaBytes ?? 0;
    return quotaBytes > 0 && quotaBytes < 2 ** 24;
  });
  const value = "x".repeat(100_000);
  for (let at = 0; at * value.length < 0.6 * quotaBytes; at++) await clerk.put(`filler/${at}`, value);
  return quotaBytes;
}

/** Switches to the current cluster version, and waits until the quota has dropped. */
async function finishUpgrade(nodes: ProcessCluster, quotaBytes: number): Promise<void> {
  assertEquals(await new MembersClient(nodes.addresses).finishUpgrade(), currentVersion);
  await until("the switch, and a lower quota", async () => {
    const statuses = await Promise.all(nodes.ids.map((id) => nodes.status(id)));
    return statuses.every((one) => one?.clusterVersion === currentVersion && one.quotaBytes < quotaBytes);
  }, { timeoutMs: 30_000 });
}

/** Waits until all nodes have found their digests equal at a new checkpoint. A node that has diverged never does. */
async function untilAgreed(nodes: ProcessCluster): Promise<void> {
  const statuses = () => Promise.all(nodes.ids.map((id) => nodes.status(id)));
  const index = Math.max(...(await statuses()).map((status) => status?.commitIndex ?? 0));
  await until(`all nodes to agree on their state after entry ${index}`, async () => {
    return (await statuses()).every((status) => status !== null && status.agreedIndex > index);
  }, { timeoutMs: 30_000, intervalMs: 50 });
}

/** Upgrades a cluster. Throws if a call fails or is not applied exactly once, or if the lock has two holders. */
export async function upgradeUnderLoad(earlier: EarlierRelease): Promise<void> {
  await using nodes = new ProcessCluster();
  const { directory, ids, addresses: servers } = nodes;
  const bundle = await unpackBundle(earlier.name, directory);
  await writePrograms(directory, earlier, bundle);
  const start = (id: string, release: "first" | "now"): void => {
    const deno = release === "first" || earlier.clusterVersion === currentVersion ? [...denoRun, smallHeap] : denoRun;
    const args = [...deno, `${directory}/${release}_node.ts`, id, JSON.stringify(nodes.peers), nodes.dataDir(id)];
    nodes.spawn(id, { args, stderr: "inherit" });
  };
  for (const id of ids) start(id, "first");
  await until("a leader", async () => (await nodes.status("n1"))?.leader != null, { timeoutMs: 30_000 });
  await using clerk = new Clerk(servers, { timeoutMs: 30_000 });
  const quotaBytes = await fillStore(clerk, nodes);

  await using first = new ClientProcess(`${directory}/first_clients.ts`, "first", servers, `${directory}/holder`);
  await using later = new ClientProcess(`${directory}/now_clients.ts`, "now", servers, `${directory}/holder`);
  await using jobs = earlier.isRoundTrip ? new WatchedQueue(servers, (await import(bundle)).Clerk) : null;
  await using text = earlier.hasText ? new StreamedText(servers, (await import(bundle)).Clerk) : null;
  const untilProgress = async (): Promise<void> => {
    const before = [first, later].map(({ progress }) => progress.calls);
    const turnsOf = (): number => first.progress.turns + later.progress.turns;
    const turnsBefore = turnsOf();
    await until("the clients to make progress", () => {
      for (const { progress: { problem } } of [first, later]) assertEquals(problem, undefined);
      return turnsOf() > turnsBefore + 3 &&
        [first, later].every(({ progress }, at) => progress.calls > (before[at] ?? 0) + 200);
    }, { timeoutMs: 30_000 });
    await Promise.all([jobs?.untilProgress(), text?.untilProgress(), earlier.isRoundTrip && untilAgreed(nodes)]);
  };
  await untilProgress();
  const steps = [["n1", "now"], ["n2", "now"], ["n1", "first"], ["n3", "now"], ["n1", "now"]] as const;
  const rollback = earlier.isRoundTrip ? ids.map((id) => [id, "first"] as const) : [];
  for (const [id, release] of [...steps, ...rollback]) {
    await nodes.stop(id);
    start(id, release);
    await until(`${id} to catch up`, async () => {
      const status = await nodes.status(id);
      return status !== null && status.leader !== null && status.lastApplied > 0 && status.waiting === "";
    }, { timeoutMs: 30_000 });
    await untilProgress();
  }
  const versions = (): Promise<unknown[]> =>
    Promise.all(ids.map(async (id) => (await nodes.status(id))?.clusterVersion));
  await until("all nodes to report their cluster version", async () => {
    const found = (await versions()).filter((version) => version !== undefined);
    assertEquals(found, found.map(() => earlier.clusterVersion), "the cluster version must not have been raised");
    return found.length === ids.length;
  }, { timeoutMs: 30_000 });
  assertEquals((await nodes.status("n1"))?.quotaBytes, quotaBytes, "the quota must not have changed");
  if (earlier.switchesVersion) {
    if (earlier.clusterVersion < separateTtlsSince) {
      await assertRejects(() => clerk.expire("filler/0", 1_000), ClerkError, "balsa upgrade finish");
    }
    await finishUpgrade(nodes, quotaBytes);
    const { turns } = first.progress;
    await until("old clients to get the lock", () => first.progress.turns > turns + 3, { timeoutMs: 60_000 });
    await untilProgress();
  }

  if (jobs !== null) console.log(`${await jobs.finish()} jobs, each completed once and seen by both watches`);
  if (text !== null) console.log(await text.finish());
  const outcomes = await Promise.all([first.finish(), later.finish()]);
  for (const { problem } of outcomes) assertEquals(problem, undefined);
  const shared = (await clerk.get("shared")).split(";").slice(0, -1);
  const found: Record<string, number> = {};
  for (const key of shared) found[key] = (found[key] ?? 0) + 1;
  assertEquals(found, Object.assign({}, ...outcomes.map(({ counted }) => counted)));
  const calls = outcomes.reduce((sum, outcome) => sum + outcome.calls, 0);
  const longestMs = Math.max(...outcomes.map((outcome) => outcome.longestMs));
  assert(calls > 2_000, `${calls} calls`);
  const turns = outcomes.map((outcome) => outcome.turns).join(" and ");
  console.log(`${calls} calls, none failed; the longest took ${Math.round(longestMs)} ms; ${turns} turns at the lock`);
}
