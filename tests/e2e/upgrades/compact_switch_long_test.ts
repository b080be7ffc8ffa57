/** Upgrades a full store to cluster version 12, with real processes that are killed around the switch. */
import { assert, assertEquals, assertLess, assertStringIncludes } from "@std/assert";
import { Clerk, type KvStatus } from "../../../mod.ts";
import { firstVersions } from "../../../kv/legacy/versions.ts";
import type { Bundle } from "../../releases/bundle.ts";
import { needingHistory, sourcesOf } from "../../releases/history.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { until } from "../../support/until.ts";
import { denoRun } from "./client_process.ts";
import type { CrashPoint } from "./crashing_node.ts";
import { now } from "./rolling_upgrade.ts";

const timeoutMs = 120_000;
const crashPoints: readonly CrashPoint[] = ["beforeWrite", "duringWrite", "beforeRename", "afterRename"];
const nodeProgram = new URL("crashing_node.ts", import.meta.url).href;

/** Every value of a key has the same size, so that a full store takes it. Some keys look like index entries. */
function entryAt(at: number, round: number): [key: string, value: string] {
  if (at % 5 === 0) return [`a@i/t/${at}`, `${at}`];
  return [`ключ/${at}`, `${round}`.padEnd(at % 100 === 1 ? 10_000 : 100, at % 2 === 0 ? " " : "-") + "é"];
}

/** Returns whether the store had space. */
function tryPut(clerk: Clerk, key: string, value: string): Promise<boolean> {
  return clerk.put(key, value).then(() => true, (error) => {
    if (error.code === "storeFull") return false;
    throw error;
  });
}

needingHistory("0.16.0").test(
  "a full store of 0.16.0 loses nothing in crashes around its switch, and then has space",
  async () => {
    await using nodes = new ProcessCluster();
    const earlier = `${sourcesOf("0.16.0", nodes.directory)}/mod.ts`;
    const { Clerk: EarlierClerk }: Bundle = await import(earlier);
    await using earlierClerk = new EarlierClerk(nodes.addresses, { timeoutMs });
    await using clerk = new Clerk(nodes.addresses, { timeoutMs });
    let inspector = earlierClerk;
    const start = (id: string, release: string, ...point: CrashPoint[]): void => {
      const node = { id, listen: nodes.peers[id], peers: nodes.peers, dataDir: nodes.dataDir(id) };
      const options = JSON.stringify({ ...node, quotaBytes: 2 * 1024 * 1024, maxRaftState: 200_000 });
      nodes.spawn(id, { args: [...denoRun, nodeProgram, release, options, ...point] });
    };
    const untilAll = async (what: string, condition: (status: KvStatus, first: KvStatus) => boolean) => {
      let all: (KvStatus | null)[] = [];
      await until(what, async () => {
        all = await Promise.all(
          nodes.ids.map((id) => inspector.status(nodes.peers[id]!, { timeoutMs: 5_000 }).catch(() => null)),
        );
        return all.every((status) => status !== null && condition(status, all[0]!));
      }, { timeoutMs, intervalMs: 50, details: () => nodes.ids.map((id) => nodes.log(id)).join("\n") });
      return all[0]!;
    };
    const untilReady = () => untilAll("all nodes to be ready", ({ notReady }) => notReady === "");

    for (const id of nodes.ids) start(id, earlier);
    await untilAll("the quota", ({ quotaBytes }) => quotaBytes === 2 * 1024 * 1024);
    const model = new Map<string, string>();
    const fitting: number[] = [];
    for (let at = 0, before = -1; fitting.length > before;) {
      before = fitting.length;
      await Promise.all(
        Array.from({ length: 500 }, () => at++).map(async (at) => {
          if (!await tryPut(earlierClerk, ...entryAt(at, 0))) return;
          model.set(...entryAt(at, 0));
          fitting.push(at);
        }),
      );
    }
    const full = await untilAll("equal replicas", ({ keys }) => keys === model.size);
    assertEquals(await tryPut(earlierClerk, "new", "x".repeat(1_000)), false);

    let written = 0;
    const underLoad = async (step: () => Promise<unknown>): Promise<void> => {
      let isDone = false;
      const overwrite = (): Promise<unknown> => {
        const entry = entryAt(fitting[written % fitting.length]!, ++written);
        model.set(...entry);
        return clerk.put(...entry);
      };
      const load = async (): Promise<void> => {
        while (!isDone) await Promise.all(Array.from({ length: 20 }, overwrite));
      };
      await Promise.all([step().finally(() => isDone = true), load()]);
    };
    const checkAll = async (): Promise<KvStatus> => {
      await untilReady();
      const { hash } = await untilAll("equal replicas", ({ hash }, first) => hash === first.hash);
      const entries = await Array.fromAsync(clerk.scan({ prefix: "" }));
      assertEquals(entries.filter(({ key, value }) => model.get(key) !== value), []);
      assertEquals(entries.length, model.size);
      return await untilAll("the same hash", (status) => status.hash === hash);
    };

    const crashAtEachPoint = async (id: string): Promise<void> => {
      for (const [at, point] of crashPoints.entries()) {
        assertStringIncludes((await nodes.exited(id)).log, `crashing ${point}`);
        start(id, now, ...crashPoints.slice(at + 1, at + 2));
      }
    };
    await earlierClerk.close();
    inspector = clerk;
    await nodes.stop("n1");
    await nodes.kill("n2", "n3");
    for (const id of nodes.ids) start(id, now, crashPoints[0]!);
    await underLoad(() => Promise.all(nodes.ids.map(crashAtEachPoint)));
    const switched = await checkAll();
    assertEquals([switched.clusterVersion, switched.quotaBytes], [firstVersions.isCompact, full.quotaBytes]);
    assertLess(switched.storeBytes, 0.7 * full.storeBytes);

    await nodes.kill(...nodes.ids);
    for (const id of nodes.ids) start(id, now);
    const restarted = await checkAll();
    assertEquals([restarted.hash, restarted.storeBytes], [switched.hash, switched.storeBytes]);
    assert(await tryPut(clerk, "new", "x".repeat(500_000)));
  },
);
