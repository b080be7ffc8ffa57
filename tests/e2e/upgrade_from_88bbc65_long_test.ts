/**
 * Tests a rolling upgrade from the first release (commit 88bbc65) to the current release, under load. One node is
 * rolled back before any new feature is used. The nodes and clients of both releases are real processes.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { Clerk } from "../../mod.ts";
import { firstVersion } from "../../raft/core/version.ts";
import { until } from "../support/until.ts";
import { ProcessCluster } from "../support/process_cluster.ts";

/** The number of Clerks in each client process. */
const clerks = 4;

/**
 * The maximum duration of a call, in milliseconds. Calls stay short because a leader transfers its leadership when it
 * receives SIGTERM.
 */
const longestCallMs = 5_000;

const now = new URL("../../mod.ts", import.meta.url).href;

/** The program of a node. Arguments: `ID PEERS DIRECTORY`. */
const nodeProgram = (release: string): string => `
import { KvServer } from "${release}";
const [id, peersText, dataDir] = Deno.args;
const peers = JSON.parse(peersText);
const server = await KvServer.start({ id, listen: peers[id], peers, dataDir, maxRaftState: 200_000 });
Deno.addSignalListener("SIGTERM", async () => {
  await server[Symbol.asyncDispose]();
  Deno.exit(0);
});
`;

/**
 * The program of a client process. Arguments: `NAME SERVERS`. Each Clerk appends to its own key and verifies that it
 * reads back each append exactly once. Each Clerk also appends to a shared key. The process prints the number of
 * completed calls, and exits when its input closes.
 */
const clientProgram = (release: string): string => `
import { Clerk } from "${release}";
const [name, servers] = Deno.args;
let [calls, longestMs, isOver] = [0, 0, false];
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
const running = Promise.all(Array.from({ length: ${clerks} }, (_, at) => run(name + at)));
running.catch((error) => {
  console.log(JSON.stringify({ calls, longestMs, problem: String(error) }));
  Deno.exit(1);
});
const timer = setInterval(() => console.log(JSON.stringify({ calls, longestMs })), 50);
for await (const _ of Deno.stdin.readable);
isOver = true;
const counted = Object.fromEntries(await running);
clearInterval(timer);
console.log(JSON.stringify({ calls, longestMs, counted }));
`;

/** The latest report of a client process. */
interface Progress {
  readonly calls: number;
  readonly longestMs: number;
  readonly problem?: string;
  /** The number of appends to the shared key, by client. */
  readonly counted?: Readonly<Record<string, number>>;
}

const denoRun = ["run", "-qA", "--no-check", "--no-config"];

/** A process that runs several Clerks. */
class ClientProcess {
  progress: Progress = { calls: 0, longestMs: 0 };
  readonly #child: Deno.ChildProcess;
  readonly #read: Promise<void>;

  constructor(program: string, name: string, servers: readonly string[]) {
    const args = [...denoRun, program, name, servers.join(",")];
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

/**
 * Unpacks the module of the first release (commit 88bbc65), and writes the node and client programs for both releases.
 */
async function writePrograms(directory: string): Promise<void> {
  const packed = await Deno.open(new URL("../releases/88bbc65.js.gz", import.meta.url));
  await Deno.writeFile(`${directory}/88bbc65.js`, packed.readable.pipeThrough(new DecompressionStream("gzip")));
  for (const [name, release] of [["first", `file://${directory}/88bbc65.js`], ["now", now]] as const) {
    await Deno.writeTextFile(`${directory}/${name}_node.ts`, nodeProgram(release));
    await Deno.writeTextFile(`${directory}/${name}_clients.ts`, clientProgram(release));
  }
}

Deno.test("during a rolling upgrade from commit 88bbc65 in which one node is rolled back, no call fails and each call is applied exactly once", async () => {
  await using nodes = new ProcessCluster();
  const { directory, ids, addresses: servers } = nodes;
  await writePrograms(directory);
  const start = (id: string, release: "first" | "now"): void => {
    const args = [...denoRun, `${directory}/${release}_node.ts`, id, JSON.stringify(nodes.peers), nodes.dataDir(id)];
    nodes.spawn(id, { args, stderr: "inherit" });
  };
  for (const id of ids) start(id, "first");
  await until("a leader", async () => (await nodes.status("n1"))?.leader != null, { timeoutMs: 30_000 });

  await using first = new ClientProcess(`${directory}/first_clients.ts`, "first", servers);
  await using later = new ClientProcess(`${directory}/now_clients.ts`, "now", servers);
  const untilProgress = async (): Promise<void> => {
    const before = [first, later].map(({ progress }) => progress.calls);
    await until("the clients to make progress", () => {
      for (const { progress: { problem } } of [first, later]) assertEquals(problem, undefined);
      return [first, later].every(({ progress }, at) => progress.calls > (before[at] ?? 0) + 200);
    }, { timeoutMs: 30_000 });
  };
  await untilProgress();
  const steps = [["n1", "now"], ["n2", "now"], ["n1", "first"], ["n3", "now"], ["n1", "now"]] as const;
  for (const [id, release] of steps) {
    await nodes.stop(id);
    start(id, release);
    await until(`${id} to catch up`, async () => {
      const status = await nodes.status(id);
      return status !== null && status.leader !== null && status.lastApplied > 0 && status.waiting === "";
    }, { timeoutMs: 30_000 });
    await untilProgress();
  }

  const outcomes = await Promise.all([first.finish(), later.finish()]);
  for (const { problem } of outcomes) assertEquals(problem, undefined);
  const statuses = await Promise.all(ids.map((id) => nodes.status(id)));
  assertEquals(
    statuses.map((status) => status?.clusterVersion),
    ids.map(() => firstVersion),
    "the cluster version must not have been raised",
  );
  await using clerk = new Clerk(servers);
  const shared = (await clerk.get("shared")).split(";").slice(0, -1);
  const found: Record<string, number> = {};
  for (const key of shared) found[key] = (found[key] ?? 0) + 1;
  assertEquals(found, Object.assign({}, ...outcomes.map(({ counted }) => counted)));
  const calls = outcomes.reduce((sum, outcome) => sum + outcome.calls, 0);
  const longestMs = Math.max(...outcomes.map((outcome) => outcome.longestMs));
  assert(calls > 2_000, `${calls} calls`);
  console.log(`${calls} calls, none failed; the longest took ${Math.round(longestMs)} ms`);
});
