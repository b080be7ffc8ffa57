/** Tests a rolling upgrade and a rollback under load, with real processes of two releases. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import type { KvStatus } from "../../../mod.ts";
import { currentVersion } from "../../../raft/core/version.ts";
import { nodeCommandLine } from "../../../shell/process/node_settings.ts";
import { NextRelease } from "./next_release.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { until } from "../../support/until.ts";

const clients = 4;
/**
 * The maximum duration of a call, in milliseconds. Calls stay short because a leader transfers its leadership when it
 * receives SIGTERM.
 */
const longestCallMs = 5_000;

/** Appends and reads continuously. If a call fails or times out, {@link stop} rejects. */
class Load {
  readonly #nodes: ProcessCluster;
  readonly #done: Promise<unknown>;
  #isStopped = false;
  calls = 0;
  longestMs = 0;

  constructor(nodes: ProcessCluster) {
    this.#nodes = nodes;
    this.#done = Promise.all(Array.from({ length: clients }, (_, client) => this.#run(`load${client}`)));
    // A failure is reported when `stop` awaits this promise.
    this.#done.catch(() => {});
  }

  async #run(key: string): Promise<void> {
    await using clerk = this.#nodes.client();
    let expected = "";
    for (let serial = 0; !this.#isStopped; serial++) {
      const startedMs = performance.now();
      await clerk.append(key, `${serial} `, { timeoutMs: longestCallMs });
      expected += `${serial} `;
      assertEquals(await clerk.get(key, { timeoutMs: longestCallMs }), expected);
      this.calls += 2;
      this.longestMs = Math.max(this.longestMs, performance.now() - startedMs);
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#done;
  }
}

async function statusOf(nodes: ProcessCluster, id: string): Promise<KvStatus> {
  await using clerk = nodes.client();
  return await clerk.status(nodes.peers[id] ?? "", { timeoutMs: 1_000 });
}

/** Restarts a node gracefully, as an operator would, and waits until it is ready. */
async function restart(nodes: ProcessCluster, id: string): Promise<void> {
  await nodes.stop(id);
  nodes.start(id);
  await until(`${id} to be ready`, async () => {
    const status = await statusOf(nodes, id).catch(() => null);
    return status !== null && status.leader !== null && (status.waiting !== "" || status.lastApplied > 0);
  });
}

/** Returns a pair for each node: the highest cluster version that it supports, and the cluster version in use. */
async function versionsOf(nodes: ProcessCluster): Promise<number[][]> {
  return await Promise.all(nodes.ids.map(async (id) => {
    const { version, clusterVersion } = await statusOf(nodes, id);
    return [version, clusterVersion];
  }));
}

Deno.test("during a rolling upgrade with one rollback, no call fails, and a new operation is rejected until all nodes are upgraded", async () => {
  await using next = await NextRelease.make();
  const upgraded = new Set<string>();
  await using nodes = ProcessCluster.start({
    commandLine: (settings) => {
      const args = nodeCommandLine(settings);
      return upgraded.has(settings.id) ? next.commandLine(args) : args;
    },
  });
  const greet = (key: string): Promise<string> => next.greet(key, nodes.addresses);
  /** Restarts a node with the other release: upgrades it, or rolls it back if it is already upgraded. */
  const replace = async (id: string): Promise<void> => {
    if (!upgraded.delete(id)) upgraded.add(id);
    await restart(nodes, id);
  };
  await nodes.leader();
  const load = new Load(nodes);

  assertMatch(await greet("early"), /this operation is unknown/);
  await replace("n1");
  await replace("n2");
  await restart(nodes, "n3");
  await until("a leader of the next release", async () => ["n1", "n2"].includes(await nodes.leader()));
  assertMatch(await greet("still early"), new RegExp(`n3 runs version ${currentVersion}: start it with a newer Balsa`));

  // No new feature is in use yet, so one node can be rolled back and then upgraded again.
  await replace("n2");
  assertEquals((await statusOf(nodes, "n2")).waiting, "");
  for (const id of ["n2", "n3"]) await replace(id);
  const [older, newer] = [currentVersion, currentVersion + 1];
  assertEquals(await versionsOf(nodes), nodes.ids.map(() => [newer, older]));
  assertMatch(await greet("greeted"), /^\d+$/);
  assertEquals(await versionsOf(nodes), nodes.ids.map(() => [newer, newer]));

  // It is now too late to roll back. Node n3 stops serving, and the other nodes continue without it.
  await replace("n3");
  await until("n3 to report that it is waiting", async () => (await statusOf(nodes, "n3")).waiting !== "");
  assertMatch(
    (await statusOf(nodes, "n3")).waiting,
    new RegExp(`uses version ${newer}, and this Balsa only supports version ${older}`),
  );
  await replace("n3");
  await load.stop();
  await using clerk = nodes.client();
  assertEquals(await clerk.get("greeted"), "hello");
  assert(load.calls > 100, `${load.calls} calls`);
  console.log(
    `${load.calls} calls, none failed; the slowest append-and-get pair took ${Math.round(load.longestMs)} ms`,
  );
});

Deno.test("a cluster switches its version once all nodes have run the next release for a while, and until then a node can be rolled back", async () => {
  await using next = await NextRelease.make();
  const upgraded = new Set<string>();
  await using nodes = ProcessCluster.start({
    commandLine: (settings) => {
      const args = nodeCommandLine({ ...settings, upgradeAfterMs: 4_000 });
      return upgraded.has(settings.id) ? next.commandLine(args) : args;
    },
  });
  await nodes.leader();
  const load = new Load(nodes);
  const [older, newer] = [currentVersion, currentVersion + 1];

  for (const id of ["n1", "n2"]) {
    upgraded.add(id);
    await restart(nodes, id);
  }
  upgraded.delete("n2");
  await restart(nodes, "n2");
  assertEquals((await statusOf(nodes, "n2")).waiting, "", "a rollback is still possible");
  for (const id of ["n2", "n3"]) {
    upgraded.add(id);
    await restart(nodes, id);
  }
  assertEquals(await versionsOf(nodes), nodes.ids.map(() => [newer, older]), "the delay has not passed yet");
  await until(
    "the new version to be in use",
    async () => (await versionsOf(nodes)).every(([, version]) => version === newer),
  );
  await load.stop();

  // The state is equal on all nodes, and survives a restart.
  for (const id of nodes.ids) await restart(nodes, id);
  assertMatch(await next.greet("greeted", nodes.addresses), /^\d+$/);
  await until("equal replicas", async () => {
    const states = await Promise.all(nodes.ids.map((id) => statusOf(nodes, id)));
    return new Set(states.map(({ lastApplied, hash }) => `${lastApplied} ${hash}`)).size === 1;
  });
  console.log(
    `${load.calls} calls, none failed; the slowest append-and-get pair took ${Math.round(load.longestMs)} ms`,
  );
});
