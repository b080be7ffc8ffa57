/**
 * Tests real processes whose disks are lost, corrupted or rolled back while clients write. Every acknowledged write
 * must survive.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import type { KvStatus } from "../../../mod.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { until } from "../../support/until.ts";

async function names(directory: string): Promise<string[]> {
  const found: string[] = [];
  for await (const entry of Deno.readDir(directory)) found.push(entry.name);
  return found.sort();
}

/** A cluster with a client that appends continuously. */
class ClusterWithWriters implements AsyncDisposable {
  readonly nodes: ProcessCluster;
  acknowledged = "";
  #isOver = false;
  readonly #client: Promise<void>;

  private constructor(nodes: ProcessCluster) {
    this.nodes = nodes;
    this.#client = this.#append();
  }

  static async start(): Promise<ClusterWithWriters> {
    const cluster = new ClusterWithWriters(ProcessCluster.start());
    await cluster.moreAppends();
    return cluster;
  }

  async moreAppends(): Promise<void> {
    const { length } = this.acknowledged;
    await until("more appends", () => this.acknowledged.length > length + 500);
  }

  async untilFollowing(id: string): Promise<string> {
    let status: KvStatus | null = null;
    await until(`${id} to follow a leader`, async () => (status = await this.nodes.status(id))?.leader != null);
    return (status as KvStatus | null)?.memberId ?? "";
  }

  /**
   * Stops the load, waits until every node has a leader, and compares the stored value with the acknowledged appends.
   */
  async check(): Promise<void> {
    this.#isOver = true;
    await this.#client;
    await using clerk = this.nodes.client();
    for (const id of this.nodes.ids) await this.untilFollowing(id);
    assertEquals(await clerk.get("log"), this.acknowledged);
  }

  async #append(): Promise<void> {
    await using clerk = this.nodes.client();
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

Deno.test("a node whose directory is deleted under load rejoins as a voter with a new member id", async () => {
  await using cluster = await ClusterWithWriters.start();
  const { nodes } = cluster;
  const leader = await nodes.leader();
  const [victim = "", other = ""] = nodes.ids.filter((id) => id !== leader);
  const before = await cluster.untilFollowing(victim);
  await nodes.kill(victim);
  await Deno.remove(`${nodes.directory}/${victim}`, { recursive: true });
  nodes.start(victim);
  let after = "";
  await until(`${victim} to be back`, async () => (after = await cluster.untilFollowing(victim)) !== before);
  assertMatch(after, new RegExp(`^${victim}#`));
  await until(`${victim} to catch up`, async () => {
    const [own, all] = [await nodes.status(victim), await nodes.status(leader)];
    return own !== null && all !== null && own.lastApplied > 0 && all.lastApplied - own.lastApplied < 1000;
  });
  // Once the rejoined node is a voter, kill the other follower, so that progress depends on the rejoined node's
  // acknowledgements.
  await until(`${victim} to vote`, async () => {
    const members = await cluster.nodes.members();
    return members.length === 3 && members.every(({ role }) => role === "voter");
  });
  await nodes.kill(other);
  await cluster.moreAppends();
  nodes.start(other);
  await cluster.check();
});

Deno.test("a node whose log has a flipped bit is repaired from its peers and keeps its member id", async () => {
  await using cluster = await ClusterWithWriters.start();
  const { nodes } = cluster;
  const victim = nodes.ids.find((id) => id !== "n1") ?? "";
  const before = await cluster.untilFollowing(victim);
  await nodes.kill(victim);
  const directory = `${nodes.directory}/${victim}`;
  const log = `${directory}/${(await names(directory)).find((name) => name.startsWith("wal-"))}`;
  const bytes = await Deno.readFile(log);
  const middle = bytes.length >> 1;
  bytes[middle] = (bytes[middle] ?? 0) ^ 4;
  await Deno.writeFile(log, bytes);
  nodes.start(victim);
  assertEquals(await cluster.untilFollowing(victim), before);
  await cluster.check();
});

Deno.test("a node whose disk loses synced writes stops, and can rejoin with an empty data directory", async () => {
  await using cluster = await ClusterWithWriters.start();
  const { nodes } = cluster;
  const leader = await nodes.leader();
  const victim = nodes.ids.find((id) => id !== leader) ?? "";
  const directory = `${nodes.directory}/${victim}`;
  await cluster.untilFollowing(victim);
  nodes.pause(victim);
  const files = new Map<string, Uint8Array>();
  for (const name of await names(directory)) files.set(name, await Deno.readFile(`${directory}/${name}`));
  nodes.resume(victim);
  await cluster.moreAppends();
  const reached = (await nodes.status(leader))?.commitIndex ?? Infinity;
  await until(`${victim} to catch up`, async () => ((await nodes.status(victim))?.lastApplied ?? 0) >= reached);
  await nodes.kill(victim);
  // Overwrite the files in place with their older contents. The node itself cannot detect this rollback. Only the
  // leader can, because it knows which entries the node has acknowledged.
  for (const name of await names(directory)) {
    const bytes = files.get(name);
    if (bytes === undefined) await Deno.remove(`${directory}/${name}`);
    else await Deno.writeFile(`${directory}/${name}`, bytes);
  }
  nodes.start(victim);
  const { code, log: output } = await nodes.exited(victim);
  assert(code !== 0);
  assertMatch(output, /its data directory lacks data that it has acknowledged.*Start n\d with an empty directory/);
  await Deno.remove(directory, { recursive: true });
  nodes.start(victim);
  await cluster.untilFollowing(victim);
  await cluster.check();
});
