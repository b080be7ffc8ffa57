/** After a restore or a recovery, no write repeats a key version of the lost writes. */
import { assertEquals, assertGreater, assertLess } from "@std/assert";
import { KvMachine } from "../../kv/machine/machine.ts";
import { Clerk, type ShardClerk, step } from "../../mod.ts";
import { maxCounter } from "../../raft/common/encoding/fields.ts";
import { restoreBackup } from "../../raft/rsm/admin/backup.ts";
import { recoverDataDirectory } from "../../raft/rsm/admin/disk.ts";
import { Sessions } from "../../raft/rsm/service/server/sessions.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { dataDir, RecoveryHosts } from "../simulation/recoveries/machines.ts";
import { importLastRelease } from "../support/last_release.ts";
import { slow } from "../support/slow.ts";
import { inWorld, numberOf } from "./shards/in_world.ts";
import { currentVersion } from "../../raft/core/version.ts";

type Client = Clerk | ShardClerk;

/** A store that can go back to an earlier state. */
interface Store {
  connect(): Client;
  /** Saves the state, and returns the function that goes back to it. */
  save(): Promise<() => Promise<void>>;
  /** Makes the state pass through a snapshot. */
  reload(): Promise<void>;
}

const timing = { tickMs: 50, heartbeatTicks: 2, electionTimeoutTicks: 10, clockDriftBound: 1.1 };
const written = ["put", "appended", "counted", "in a transaction", "new"];

async function versionsOf(clerk: Client, keys: readonly string[]): Promise<number[]> {
  return (await clerk.getMany(keys)).map(({ version }) => version);
}

async function write(clerk: Client, keys = written): Promise<number[]> {
  await clerk.put("put", "v");
  await clerk.append("appended", "v");
  await clerk.increment("counted");
  await clerk.transaction({ then: [step.put("in a transaction", "v")] });
  if (keys.includes("new")) await clerk.put("new", "v");
  return await versionsOf(clerk, keys);
}

async function loseWritesTwice({ connect, save, reload }: Store): Promise<void> {
  const first = connect();
  await first.put("unchanged", "v");
  assertEquals(await write(first, written.slice(0, -1)), [1, 1, 1, 1]);
  const goBack = await save();
  let lost = await write(first);
  for (const isReloaded of [false, true]) {
    await goBack();
    if (isReloaded) await reload();
    const clerk = connect();
    assertEquals(await versionsOf(clerk, ["unchanged", "put"]), [1, 1]);
    const versions = await write(clerk);
    assertGreater(Math.min(...versions), Math.max(...lost));
    assertLess(Math.max(...versions), maxCounter);
    lost = await write(clerk);
    assertEquals(lost, versions.map((version) => version + 1));
  }
}

async function inPlainStore(loss: "restore" | "recovery", isOld = false): Promise<void> {
  const release = isOld ? await importLastRelease() : null;
  using simulation = new Simulation({ seed: 1 });
  const machines = new RecoveryHosts(simulation, 1, { timing, maxRaftState: 1_000 });
  const { startServer } = machines;
  const { disk } = simulation.process("n1");
  let clients = 0;
  const connect = () => new Clerk(machines.addresses, simulation.process(`client ${clients++}`).start());
  await simulation.run(async () => {
    if (release !== null) machines.startServer = (options) => release.KvServer.start(options);
    machines.start("n1");
    await loseWritesTwice({
      connect,
      async save() {
        const backup = await machines.backup();
        const image = disk.image(dataDir);
        return async () => {
          machines.stop("n1");
          machines.startServer = startServer;
          disk.restore(dataDir, loss === "restore" ? new Map() : image, true);
          await machines.command<unknown>(
            "n1",
            (platform) =>
              loss === "restore"
                ? restoreBackup(backup, { id: "n1", peers: machines.peers, dataDir, platform })
                : recoverDataDirectory(dataDir, platform),
          );
          machines.start("n1");
        };
      },
      async reload() {
        const clerk = connect();
        await clerk.put("padding", "x".repeat(5_000));
        const { lastApplied } = machines.server("n1")!.status();
        while (machines.server("n1")!.status().snapshotIndex < lastApplied) await clerk.put("padding", "x".repeat(500));
        machines.stop("n1");
        machines.start("n1");
      },
    });
  });
}

Deno.test("lost key versions: a restore repeats none", () => inPlainStore("restore"));
slow.test("lost key versions: a recovery repeats none", () => inPlainStore("recovery"));
slow.test("lost key versions: a restore of the last release's backup repeats none", () =>
  inPlainStore("restore", true));

for (const loss of ["restore", "recovery"]) {
  slow.test(`lost key versions: a ${loss} of a sharded store repeats none`, () =>
    inWorld({ groups: [1, 2], servers: 1, shardCount: 1 }, async (world, simulation) => {
      const { disk } = simulation.process("g1-1");
      await world.settled(numberOf(await world.controller().join(world.groups(1))), [1]);
      await loseWritesTwice({
        connect: () => world.clerk(),
        async save() {
          const backup = await world.saveShards();
          const image = disk.image("data");
          return async () => {
            if (loss === "recovery") {
              world.kill("g1-1");
              disk.restore("data", image, true);
              return await world.runOffline("g1-1", recoverDataDirectory);
            }
            world.wipeController();
            world.wipe(1);
            world.wipe(2);
            await world.restoreShards(backup, 1);
          };
        },
        async reload() {
          const controller = world.controller();
          await world.clerk().get("unchanged");
          await controller.join(world.groups(2));
          await controller.settled(numberOf(await controller.leave([1])));
        },
      });
    }));
}

Deno.test("lost key versions: a new cluster's snapshot is not taken for a backup", () => {
  const [saved, restored] = [new Sessions(new KvMachine()), new KvMachine()];
  saved.bootstrapped(1_800_000_000_000);
  const sessions = new Sessions(restored);
  const restoring = sessions.restoring();
  for (const slice of saved.slices()) restoring.push(slice);
  restoring.end();
  sessions.usesVersion(currentVersion);
  assertEquals(restored.state.store.versionFloor, 0);
});
