/** Tests two clusters that save scheduled backups in the same directory. Each cluster has a single node named `n1`. */
import { assertEquals, assertMatch } from "@std/assert";
import { KvServer } from "../../../kv/mod.ts";
import { BackupScheduler } from "../../../raft/rsm/admin/scheduled_backups.ts";
import { openBackup, realPlatform, saveBackup } from "../../../raft/mod.ts";
import type { Clock, Timer } from "../../../raft/common/ports/clock.ts";

const nowMs = Date.UTC(2030, 0, 1, 1);
const due = "2030-01-01T00-00-00Z";

interface Cluster {
  readonly id: string;
  readonly server: KvServer;
}

interface TwoClusters extends AsyncDisposable {
  readonly directory: string;
  readonly a: Cluster;
  readonly b: Cluster;
  /** Returns a map from the name of each file in the directory to the cluster id stored in that file. */
  contents(): Promise<Record<string, string>>;
  /**
   * Starts a backup scheduler that keeps one backup. Lets it check the directory once and save a backup if one is due.
   * Returns the scheduler's events.
   */
  schedule(cluster: Cluster, address?: string): Promise<string[]>;
}

async function twoClusters(): Promise<TwoClusters> {
  const root = await Deno.makeTempDir();
  const directory = `${root}/backups`;
  await Deno.mkdir(directory);
  const options = { id: "n1", listen: "127.0.0.1:0", peers: { n1: "127.0.0.1:0" } };
  const start = async (name: string): Promise<Cluster> => {
    const server = await KvServer.start({ ...options, dataDir: `${root}/${name}` });
    await using clerk = server.clerk();
    await clerk.put("whose", name);
    return { id: server.status().clusterId, server };
  };
  const [a, b] = await Promise.all([start("a"), start("b")]);
  return {
    directory,
    a,
    b,
    async contents(): Promise<Record<string, string>> {
      const found: Record<string, string> = {};
      for await (const { name } of Deno.readDir(directory)) {
        found[name] = (await openBackup(`${directory}/${name}`)).info.clusterId;
      }
      return found;
    },
    async schedule({ server }, address = server.address): Promise<string[]> {
      const events: string[] = [];
      const finished = Promise.withResolvers<void>();
      // This clock detects the end of the check, when the scheduler sets a timer for the next check. During a check,
      // the scheduler also sets one-minute timers to detect a stall. So a one-minute timer marks the end only after a
      // failure, when it may be the retry timer.
      const clock: Clock = {
        wallMs: () => nowMs,
        monotonicMs: () => nowMs,
        after(delayMs): Timer {
          if (delayMs !== 60_000 || events.some((event) => event.startsWith("backupFailed"))) finished.resolve();
          return { cancel(): void {} };
        },
      };
      const node = { ...options, dataDir: "", platform: { ...realPlatform, clock } };
      const scheduler = new BackupScheduler({ directory, keep: 1 }, node, {
        clientNetwork: server.service.clientNetwork,
        ownAddresses: [address],
        metrics: server.service.metrics,
        status: () => server.service.status(),
        emit: (event, message) => void events.push(`${event}: ${message}`),
      });
      await finished.promise;
      await scheduler.close();
      return events;
    },
    async [Symbol.asyncDispose](): Promise<void> {
      await Promise.all([a, b].map(({ server }) => server[Symbol.asyncDispose]()));
      await Deno.remove(root, { recursive: true });
    },
  };
}

Deno.test("shared backups: two clusters that save at the same time each save their own state", async () => {
  await using clusters = await twoClusters();
  const { a, b } = clusters;
  const events = await Promise.all([clusters.schedule(a), clusters.schedule(b)]);
  assertEquals(events.flat().map((event) => event.split(":")[0]), ["backupSaved", "backupSaved"]);
  assertEquals(await clusters.contents(), { [`balsa-${a.id}-${due}`]: a.id, [`balsa-${b.id}-${due}`]: b.id });
});

Deno.test("shared backups: if another cluster answers at a member's address, the backup from that cluster is discarded", async () => {
  await using clusters = await twoClusters();
  const { a, b } = clusters;
  const events = await clusters.schedule(a, b.server.address);
  assertMatch(
    events.join(),
    new RegExp(`^backupFailed: .* cluster ${a.id}: the state came from n1 of cluster ${b.id}`),
  );
  assertEquals(await clusters.contents(), {});
});

Deno.test("shared backups: a file that is named after this cluster but holds another cluster's backup is renamed, and is never pruned", async () => {
  await using clusters = await twoClusters();
  const { a, b, directory } = clusters;
  const [misnamed, misnamedOld] = [`balsa-${a.id}-${due}`, `balsa-${a.id}-2029-01-01T00-00-00Z`];
  const foreign = `balsa-${b.id}-2029-01-01T00-00-00Z`;
  for (const name of [misnamed, misnamedOld, foreign]) await saveBackup(`${directory}/${name}`, [b.server.address]);
  await saveBackup(`${directory}/balsa-${a.id}-2028-01-01T00-00-00Z`, [a.server.address]);
  const events = await clusters.schedule(a);
  assertEquals(events.filter((event) => event.includes(`holds the state of cluster ${b.id}`)).length, 2);
  assertEquals(await clusters.contents(), {
    [misnamed]: a.id,
    [`${misnamed}.holds-${b.id}`]: b.id,
    [`${misnamedOld}.holds-${b.id}`]: b.id,
    [foreign]: b.id,
  });
});

Deno.test("shared backups: a node deletes only its own partial files, including files left by earlier releases", async () => {
  await using clusters = await twoClusters();
  const { a, b, directory } = clusters;
  await saveBackup(`${directory}/saving-n1`, [b.server.address]);
  for (const name of ["saving-n1.tmp", `saving-${a.id}-n1.tmp`, `saving-${a.id}-n2`]) {
    await saveBackup(`${directory}/other`, [a.server.address]);
    await Deno.rename(`${directory}/other`, `${directory}/${name}`);
  }
  await Deno.truncate(`${directory}/saving-n1.tmp`, 60);
  await clusters.schedule(a);
  const expected = { "saving-n1": b.id, [`saving-${a.id}-n2`]: a.id, [`balsa-${a.id}-${due}`]: a.id };
  assertEquals(await clusters.contents(), expected);
});
