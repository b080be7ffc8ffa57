/** What goes wrong while a server opens its node, or before it serves. */
import { assertRejects } from "@std/assert";
import { stub } from "@std/testing/mock";
import { LeaderTasks } from "../../../kv/server/leader_tasks.ts";
import { KvServer, replicate, ShardServer } from "../../../mod.ts";
import { Scheduler } from "../../../raft/replicate/scheduler.ts";
import { Simulation } from "../../../raft/testing/mod.ts";

const peers = { n1: "127.0.0.1:1" };
const node = { id: "n1", listen: peers.n1, peers, dataDir: "n1" };

const starts = {
  KvServer: (options: object) => KvServer.start({ ...node, ...options }),
  ShardServer: (options: object) => ShardServer.start({ ...node, ...options, group: 1, controllers: ["127.0.0.1:2"] }),
  replicate: (options: object) => replicate({ ...node, ...options, state: () => ({}), commands: {} }),
};

for (const [name, start] of Object.entries(starts)) {
  Deno.test(`start: ${name} frees its port and its directory if a task fails to start`, async () => {
    using simulation = new Simulation({ seed: 1 });
    const platform = simulation.process("n1").start();
    const fail = (): never => {
      throw new Error("no task");
    };
    await simulation.run(async () => {
      {
        using _tasks = stub(LeaderTasks.prototype, "start", fail);
        using _scheduler = stub(Scheduler.prototype, "onStatus", fail);
        await assertRejects(() => start({ platform }), Error, "no task");
      }
      await using _server = await start({ platform });
    });
  });
}
