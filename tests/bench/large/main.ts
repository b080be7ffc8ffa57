/**
 * `deno task bench:large [--nodes 1|3] [--size 8GiB] [--value 1kB] [--runtime PATH_OF_NODE]`: takes a store that is full
 * through overwrites, `kill -9` and a close. Three nodes also go through a replaced member, a backup and a restore.
 * It prints a row as each phase ends, and fails if a write is lost. Memory and disk are the peaks of any one node.
 *
 * The data goes to `TMPDIR`. Each node may need 4.5 times the size there.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { parseArgs } from "node:util";
import type { Clerk } from "../../../mod.ts";
import { openBackup, restoreBackup, saveBackup } from "../../../raft/mod.ts";
import { bytes, readAmount } from "../../../raft/settings/flags.ts";
import { Nodes } from "./nodes.ts";
import { Records } from "./records.ts";

const mebibyte = 2 ** 20;
const putsPerSecond = 2_000;
/** The share of the keys that a heavy load overwrites at least, and before `kill -9`. */
const overwrittenShare = 1 / 8;
/** The charge of this many keys shows how many fit. */
const firstKeys = 200;

/** The settings of a run. */
interface Plan {
  readonly nodeCount: number;
  readonly quotaBytes: number;
  readonly valueBytes: number;
  readonly runtime?: string | undefined;
}

const inMib = (bytes: number): number => Math.round(bytes / mebibyte);

/** The phases. Each returns a note for its row. */
class Run {
  readonly #plan: Plan;
  readonly #nodes: Nodes;
  readonly #records: Records;

  constructor(plan: Plan, nodes: Nodes) {
    this.#plan = plan;
    this.#nodes = nodes;
    this.#records = new Records(plan.quotaBytes, plan.valueBytes);
  }

  async fill(): Promise<string> {
    const { quotaBytes } = this.#plan;
    await this.#nodes.start(this.#nodes.cluster.ids);
    await this.#nodes.statuses((status) => status.quotaBytes === quotaBytes);
    return await this.#whileWriting(async (clerk) => {
      await this.#records.fill(clerk, firstKeys);
      const [{ storeBytes }] = await this.#nodes.statuses(({ keys }) => keys === firstKeys);
      await this.#records.fill(clerk, Math.floor(quotaBytes / (storeBytes / firstKeys)));
      return `${this.#records.count} keys`;
    });
  }

  /** The snapshot is requested, so it runs at full speed, on all nodes at once. */
  putsBesideRequestedSnapshot(): Promise<string> {
    return this.#whileWriting((clerk) => this.#putSteadily(clerk, this.#nodes.snapshot()));
  }

  /** Overwrites make a snapshot due, which the nodes then pace. */
  putsBesideRoutineSnapshot(): Promise<string> {
    return this.#whileWriting(async (clerk) => {
      const [{ lastApplied: index }] = await this.#nodes.statuses();
      let isSaving = false;
      await Promise.all([
        this.#records.overwrite(clerk, () => !isSaving),
        this.#nodes.until("a snapshot", () => this.#nodes.isSaving).then(() => isSaving = true),
      ]);
      return await this.#putSteadily(clerk, this.#nodes.statuses(({ snapshotIndex }) => snapshotIndex > index));
    });
  }

  heavyOverwrites(): Promise<string> {
    return this.#whileWriting(async (clerk) => {
      let isSaved = false;
      const [count] = await Promise.all([
        this.#records.overwrite(clerk, (count) => !isSaved || count < overwrittenShare * this.#records.count),
        this.#nodes.snapshot().then(() => isSaved = true),
      ]);
      return `${inMib(count * this.#plan.valueBytes)} MiB written`;
    });
  }

  async kill(): Promise<string> {
    const clerk = this.#nodes.cluster.client();
    const due = Promise.withResolvers<void>();
    const writing = this.#records.overwrite(clerk, (count) => {
      if (count > overwrittenShare * this.#records.count) due.resolve();
      return true;
    });
    await Promise.race([due.promise, writing]);
    // The writes in flight end with the Clerk.
    const ended = writing.catch(() => {});
    await this.#nodes.end("kill");
    await clerk.close();
    await ended;
    return await this.#restart();
  }

  async close(): Promise<string> {
    const sinceMs = performance.now();
    await this.#nodes.end("stop");
    return `closed in ${secondsSince(sinceMs)} s; ${await this.#restart()}`;
  }

  /** A follower loses its disk. */
  async replaceMember(): Promise<string> {
    const { cluster } = this.#nodes;
    const leader = await cluster.leader();
    const lost = cluster.ids.findLast((id) => id !== leader) as string;
    await this.#nodes.end("kill", [lost]);
    await Deno.remove(cluster.dataDir(lost), { recursive: true });
    return await this.#whileWriting(async (clerk) => {
      const [{ lastApplied: index }] = await this.#nodes.statuses();
      const caughtUp = this.#nodes.start([lost], [cluster.peers[leader] as string]).then(async () => {
        await this.#nodes.statuses(({ lastApplied }) => lastApplied >= index);
        await this.#nodes.until("three voters", async () => (await cluster.members()).every(isVoter));
      });
      return await this.#putSteadily(clerk, caughtUp);
    });
  }

  /** Nothing is written meanwhile, so that the restore must have every write. */
  backUp(): Promise<string> {
    return this.#whileWriting(async () => {
      await saveBackup(this.#backupPath, this.#nodes.cluster.addresses);
      return `${inMib((await Deno.stat(this.#backupPath)).size)} MiB`;
    });
  }

  /** Starts only the first node of the new cluster. The others would join as a replaced member does. */
  async restore(): Promise<string> {
    const { cluster } = this.#nodes;
    const id = cluster.ids[0] as string;
    await this.#nodes.end("kill");
    for (const one of cluster.ids) await Deno.remove(cluster.dataDir(one), { recursive: true });
    await restoreBackup(await openBackup(this.#backupPath), { id, peers: cluster.peers, dataDir: cluster.dataDir(id) });
    return await this.#restart([id]);
  }

  get #backupPath(): string {
    return `${this.#nodes.cluster.directory}/backup`;
  }

  async #putSteadily(clerk: Clerk, end: Promise<unknown>): Promise<string> {
    const sortedMs = await this.#records.putSteadily(clerk, putsPerSecond, end);
    const at = (share: number): string => (sortedMs[Math.floor(share * (sortedMs.length - 1))] ?? NaN).toFixed(1);
    return `p50 ${at(0.5)}, p99 ${at(0.99)}, max ${at(1)} ms`;
  }

  /** Runs a load, and adds the number of terms that began meanwhile to its note. */
  async #whileWriting(load: (clerk: Clerk) => Promise<string>): Promise<string> {
    await using clerk = this.#nodes.cluster.client();
    await clerk.count();
    const termBefore = Math.max(...(await this.#nodes.statuses()).map(({ term }) => term));
    const note = await load(clerk);
    const { term } = await this.#converge();
    return `${note}; ${term - termBefore} elections`;
  }

  async #restart(ids: readonly string[] = this.#nodes.cluster.ids): Promise<string> {
    const sinceMs = performance.now();
    await this.#nodes.start(ids);
    await using clerk = this.#nodes.cluster.client(...ids);
    await clerk.count();
    const { storeBytes } = await this.#converge();
    const cpuPerGb = (this.#nodes.cpuSeconds / (storeBytes / 1e9)).toFixed(2);
    const note = `started in ${secondsSince(sinceMs)} s, with ${cpuPerGb} s of CPU per GB`;
    await this.#records.verify(clerk);
    return `${note}; nothing lost`;
  }

  /** Waits until all nodes have applied the committed log, and checks that they agree. */
  async #converge(): Promise<{ readonly term: number; readonly storeBytes: number }> {
    const index = Math.max(...(await this.#nodes.statuses()).map(({ commitIndex }) => commitIndex));
    const statuses = await this.#nodes.statuses(({ lastApplied }) => lastApplied >= index);
    assertEquals(new Set(statuses.map(({ hash }) => hash)).size, 1, "the nodes differ");
    return { term: Math.max(...statuses.map(({ term }) => term)), storeBytes: statuses[0].storeBytes };
  }
}

function isVoter({ role }: { readonly role: string }): boolean {
  return role === "voter";
}

function secondsSince(sinceMs: number): string {
  return ((performance.now() - sinceMs) / 1000).toFixed(1);
}

/** Runs the phases, and prints a Markdown table. */
async function runLarge(plan: Plan): Promise<void> {
  const { nodeCount, quotaBytes, valueBytes, runtime } = plan;
  await using nodes = new Nodes(nodeCount, quotaBytes, runtime);
  const run = new Run(plan, nodes);
  const phases: Record<string, () => Promise<string>> = {
    "Fill": () => run.fill(),
    "2,000 puts a second, requested snapshot": () => run.putsBesideRequestedSnapshot(),
    "2,000 puts a second, routine snapshot": () => run.putsBesideRoutineSnapshot(),
    "Overwrites during a snapshot": () => run.heavyOverwrites(),
    "Close and restart": () => run.close(),
    "Overwrites, kill -9 and restart": () => run.kill(),
    ...nodeCount > 1 && {
      "Replace a member": () => run.replaceMember(),
      "Back up": () => run.backUp(),
      "Restore": () => run.restore(),
    },
  };
  const allowedResident = inMib(384 * mebibyte + 2 * quotaBytes);
  const allowedDisk = inMib(256 * mebibyte + 4.5 * quotaBytes);
  console.log(`${nodeCount} x ${inMib(quotaBytes)} MiB on ${runtime ?? "Deno"}, with values of ${valueBytes} bytes\n`);
  console.log(`| Phase | Seconds | Memory, of ${allowedResident} MiB | Disk, of ${allowedDisk} MiB | Result |`);
  console.log(`|${" --- |".repeat(5)}`);
  for (const [name, phase] of Object.entries(phases)) {
    const sinceMs = performance.now();
    const note = await phase();
    const { residentBytes, diskBytes } = nodes.takePeaks();
    console.log(`| ${[name, secondsSince(sinceMs), inMib(residentBytes), inMib(diskBytes), note].join(" | ")} |`);
  }
  await nodes.end("kill");
}

if (import.meta.main) {
  const { values } = parseArgs({
    args: Deno.args,
    options: {
      nodes: { type: "string", default: "1" },
      size: { type: "string", default: "1GiB" },
      value: { type: "string", default: "1kB" },
      runtime: { type: "string" },
    },
  });
  await runLarge({
    nodeCount: Number(values.nodes),
    quotaBytes: readAmount("--size", values.size, bytes, mebibyte, Number.MAX_SAFE_INTEGER),
    valueBytes: readAmount("--value", values.value, bytes, 32, mebibyte),
    runtime: values.runtime,
  });
}
