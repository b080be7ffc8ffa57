/** Tests what a command needs from a node of each layer: a turn at the directory, and backups. */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { stub } from "@std/testing/mock";
import { BackupError, KvServer, RaftServer, replicate, ReplicatedStateMachine } from "../../../mod.ts";
import { openBackup, restoreBackup, StorageError } from "../../../raft/mod.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { slow } from "../../support/slow.ts";
import { TemporaryFolder } from "../backup/files.ts";
import { Journal } from "../node/support/journal.ts";

/** Starts a node, and gives it a method `add`, which adds one to its counter and returns the count. */
const layers = {
  async KvServer(options) {
    const server = await KvServer.start(options);
    return Object.assign(server, {
      async add() {
        await using clerk = server.clerk();
        return await clerk.increment("count");
      },
    });
  },
  async replicate(options) {
    const app = await replicate({ ...options, state: () => ({ n: 0 }), commands: { add: (state) => ++state.n } });
    return Object.assign(app, { add: () => app.call.add() });
  },
  async ReplicatedStateMachine(options) {
    const replica = await ReplicatedStateMachine.start({ ...options, machine: new Journal() });
    return Object.assign(replica, { add: () => replica.submit("line") });
  },
  async RaftServer(options) {
    let count = 0;
    const raft = await RaftServer.start({
      ...options,
      apply: () => void count++,
    });
    return Object.assign(raft, {
      async add() {
        await raft.propose(new Uint8Array(1));
        return count;
      },
    });
  },
};

const portless = (dataDir: string) => ({ dataDir, listen: "none", timing: { tickMs: 5 }, onEvent() {} });

for (const [layer, start] of Object.entries(layers)) {
  const run = async (options): Promise<number> => {
    await using node = await start(options);
    return await node.add();
  };

  Deno.test(`short runs: ${layer} waits for a busy directory for busyTimeoutMs`, async () => {
    using simulation = new Simulation({ seed: 1 });
    const options = { dataDir: "data", platform: simulation.process("n1").start() };
    await simulation.run(async () => {
      const holder = await start(options);
      for (const busyTimeoutMs of [undefined, 3_000]) {
        const startedMs = simulation.nowMs;
        const { code } = await assertRejects(() => start({ ...options, busyTimeoutMs }), StorageError);
        assertEquals(code, "locked");
        const lateMs = Math.round(simulation.nowMs - startedMs) - (busyTimeoutMs ?? 0);
        assert(lateMs >= 0 && lateMs < 50, `${lateMs} ms late`);
      }
      const stopping = new AbortController();
      simulation.clock.after(1_000, () => stopping.abort(new Error("cancelled")));
      await assertRejects(
        () => start({ ...options, busyTimeoutMs: 5_000, busySignal: stopping.signal }),
        Error,
        "cancelled",
      );
      const runs = [1, 2, 3].map(() => run({ ...options, busyTimeoutMs: Infinity }));
      await simulation.sleep(1_000);
      await holder.close();
      assertEquals((await Promise.all(runs)).sort(), [1, 2, 3]);
    });
  });

  slow.test(`short runs: ${layer} saves a due backup before it closes, in its first run and later`, async () => {
    using data = new TemporaryFolder();
    for (const listen of ["none", "none", "127.0.0.1:0"]) {
      using backups = new TemporaryFolder();
      // No due time passes during the test.
      await run({ ...portless(data.path), listen, backups: { directory: backups.path, everyMs: 1e14 } });
      assertEquals(backups.names().length, 1);
      await openBackup(`${backups.path}/${backups.names()[0]}`);
    }
  });

  slow.test(`short runs: ${layer} saves a backup on demand without a port`, async () => {
    using folder = new TemporaryFolder();
    const path = `${folder.path}/backup`;
    await using node = await start(portless(`${folder.path}/data`));
    await node.saveBackup(path);
    await node.add();
    const info = await node.saveBackup(path);
    await assertRejects(() => node.saveBackup(folder.path), BackupError, "it is not a file");
    await assertRejects(() => node.saveBackup(`${folder.path}/new/backup`), BackupError, "check that the directory");
    await node.add();
    await node.close();
    await assertRejects(() => node.saveBackup(path), BackupError, "stopped");

    const backup = await openBackup(path);
    assertEquals(info, backup.info);
    const dataDir = `${folder.path}/restored`;
    await restoreBackup(backup, { id: "n1", peers: { n1: "127.0.0.1:0" }, dataDir });
    assertEquals(await run(portless(dataDir)), 2);
  });
}

Deno.test("short runs: a server in memory saves a backup on demand", async () => {
  using folder = new TemporaryFolder();
  await using server = await KvServer.inMemory();
  const { clusterId } = await server.saveBackup(`${folder.path}/backup`);
  assertEquals(clusterId, server.status().clusterId);
});

Deno.test("short runs: only a node without a port and without the option is advised to wait", async () => {
  using folder = new TemporaryFolder();
  const options = portless(folder.path);
  await using _holder = await KvServer.start(options);
  const refusalWith = (more) => assertRejects(() => KvServer.start({ ...options, ...more })).then(String);
  assertStringIncludes(await refusalWith({}), "set `busyTimeoutMs`");
  assertStringIncludes(await refusalWith({ busyTimeoutMs: 1 }), "still held after 1 ms");
  assert(!(await refusalWith({ busyTimeoutMs: 0 })).includes("busyTimeoutMs"));
  assert(!(await refusalWith({ listen: "127.0.0.1:0" })).includes("busyTimeoutMs"));
});

Deno.test("short runs: a node does not wait where files cannot be locked", async () => {
  using simulation = new Simulation({ seed: 1 });
  const platform = simulation.process("n1").start();
  const files = platform.fileSystem("data");
  using _lock = stub(files, "lock", () => Promise.reject(new Error("no locks")));
  const options = { dataDir: "data", busyTimeoutMs: 60_000, platform: { ...platform, fileSystem: () => files } };
  await simulation.run(() => assertRejects(() => KvServer.start(options), StorageError, "no locks"));
  assert(simulation.nowMs < 1_000);
});
