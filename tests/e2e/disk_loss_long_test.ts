/**
 * Real processes whose disks are lost, damaged, or lie, while clients write: nothing that was acknowledged is lost.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import type { KvStatus } from "../../mod.ts";
import { NodeProcesses } from "../support/process_cluster.ts";
import { until } from "../support/until.ts";

async function names(directory: string): Promise<string[]> {
  const found: string[] = [];
  for await (const entry of Deno.readDir(directory)) found.push(entry.name);
  return found.sort();
}

/** A cluster with a client that appends all the time. */
class LoadedCluster implements AsyncDisposable {
  readonly nodes: NodeProcesses;
  acknowledged = "";
  #isOver = false;
  readonly #client: Promise<void>;

  private constructor(nodes: NodeProcesses) {
    this.nodes = nodes;
    this.#client = this.#append();
  }

  static async start(): Promise<LoadedCluster> {
    const cluster = new LoadedCluster(await NodeProcesses.start());
    await cluster.moreAppends();
    return cluster;
  }

  async moreAppends(): Promise<void> {
    const { length } = this.acknowledged;
    await until("more appends", () => this.acknowledged.length > length + 500);
  }

  async status(id: string): Promise<KvStatus | null> {
    await using clerk = this.nodes.clerk();
    return await clerk.status(this.nodes.peers[id] ?? "", { timeoutMs: 1000 }).catch(() => null);
  }

  async untilFollowing(id: string): Promise<string> {
    let status: KvStatus | null = null;
    await until(`${id} to follow a leader`, async () => (status = await this.status(id))?.leader != null);
    return (status as KvStatus | null)?.memberId ?? "";
  }

  /** Ends the load, and compares what each node has with what was acknowledged. */
  async check(): Promise<void> {
    this.#isOver = true;
    await this.#client;
    await using clerk = this.nodes.clerk();
    for (const id of this.nodes.ids) await this.untilFollowing(id);
    assertEquals(await clerk.get("log"), this.acknowledged);
  }

  async #append(): Promise<void> {
    await using clerk = this.nodes.clerk();
    for (let serial = 0; !this.#isOver; serial++) {
      await clerk.append("log", `${serial} `);
      this.acknowledged += `${serial} `;
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isOver = true;
    await this.#client.catch(() => {});
    await this.nodes[Symbol.asyncDispose]();
  }
}

Deno.test("a node whose directory is deleted while clients write is a voter again, under another member id", async () => {
  await using cluster = await LoadedCluster.start();
  const { nodes } = cluster;
  const leader = await nodes.leader();
  const [victim = "", other = ""] = nodes.ids.filter((id) => id !== leader);
  const before = await cluster.untilFollowing(victim);
  await nodes.signal(victim, "SIGKILL");
  await Deno.remove(`${nodes.directory}/${victim}`, { recursive: true });
  nodes.startNode(victim);
  let after = "";
  await until(`${victim} to be back`, async () => (after = await cluster.untilFollowing(victim)) !== before);
  assertMatch(after, new RegExp(`^${victim}#`));
  await until(`${victim} to catch up`, async () => {
    const [own, all] = [await cluster.status(victim), await cluster.status(leader)];
    return own !== null && all !== null && own.lastApplied > 0 && all.lastApplied - own.lastApplied < 1000;
  });
  // With the other follower gone, the node's acknowledgements are what keeps the cluster going, once it votes.
  await until(`${victim} to vote`, async () => {
    const members = await cluster.nodes.members();
    return members.length === 3 && members.every(({ role }) => role === "voter");
  });
  await nodes.signal(other, "SIGKILL");
  await cluster.moreAppends();
  nodes.startNode(other);
  await cluster.check();
});

Deno.test("a node whose log is damaged by a flipped bit is repaired from the others, and stays the same member", async () => {
  await using cluster = await LoadedCluster.start();
  const { nodes } = cluster;
  const victim = nodes.ids.find((id) => id !== "n1") ?? "";
  const before = await cluster.untilFollowing(victim);
  await nodes.signal(victim, "SIGKILL");
  const directory = `${nodes.directory}/${victim}`;
  const log = `${directory}/${(await names(directory)).find((name) => name.startsWith("wal-"))}`;
  const bytes = await Deno.readFile(log);
  const middle = bytes.length >> 1;
  bytes[middle] = (bytes[middle] ?? 0) ^ 4;
  await Deno.writeFile(log, bytes);
  nodes.startNode(victim);
  assertEquals(await cluster.untilFollowing(victim), before);
  await cluster.check();
});

Deno.test("a node whose disk forgets what it called durable stops, and is taken in with an empty directory", async () => {
  await using cluster = await LoadedCluster.start();
  const { nodes } = cluster;
  const leader = await nodes.leader();
  const victim = nodes.ids.find((id) => id !== leader) ?? "";
  const directory = `${nodes.directory}/${victim}`;
  await cluster.untilFollowing(victim);
  await nodes.signal(victim, "SIGSTOP");
  const files = new Map<string, Uint8Array>();
  for (const name of await names(directory)) files.set(name, await Deno.readFile(`${directory}/${name}`));
  await nodes.signal(victim, "SIGCONT");
  await cluster.moreAppends();
  const reached = (await cluster.status(leader))?.commitIndex ?? Infinity;
  await until(`${victim} to have it`, async () => ((await cluster.status(victim))?.lastApplied ?? 0) >= reached);
  await nodes.signal(victim, "SIGKILL");
  // The very same files with older contents: nothing in them tells, and only the leader knows better.
  for (const name of await names(directory)) {
    const bytes = files.get(name);
    if (bytes === undefined) await Deno.remove(`${directory}/${name}`);
    else await Deno.writeFile(`${directory}/${name}`, bytes);
  }
  nodes.startNode(victim);
  const { code, output } = await nodes.ended(victim);
  assert(code !== 0);
  assertMatch(output, /its data directory lacks data that it has acknowledged.*start n\d with an empty one/);
  await Deno.remove(directory, { recursive: true });
  nodes.startNode(victim);
  await cluster.untilFollowing(victim);
  await cluster.check();
});
