/** What goes wrong while a server opens its node, or before it serves. */
import { assertEquals, assertRejects, assertThrows } from "@std/assert";
import { stub } from "@std/testing/mock";
import { LeaderTasks } from "../../../kv/server/leader_tasks.ts";
import { firstConfiguration } from "../../../kv/shards/config.ts";
import { ShardGroupMachine } from "../../../kv/shards/machine/machine.ts";
import { CorruptStateError } from "../../../kv/state/corruption.ts";
import { Store } from "../../../kv/state/store.ts";
import { KvServer, replicate, ShardServer } from "../../../mod.ts";
import { Scheduler } from "../../../raft/replicate/scheduler.ts";
import { ReplicatedStateMachine } from "../../../raft/mod.ts";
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

/** Makes the machine's check of its memory find `error`, in a way that does not stop the node by itself. */
function findCorruption(machine: { digest(): number }, error: CorruptStateError): void {
  if (machine instanceof ShardGroupMachine) {
    // A group checks only the shards that it serves. Its copy reports to the same listener.
    const copy = machine.emptyCopy();
    const first = firstConfiguration(1, "store");
    for (const configuration of [first, { ...first, number: 1, shards: [1] }]) {
      copy.apply({ kind: "configure", configuration }, { index: 1, term: 1, clusterTimeMs: 1 });
    }
    machine = copy;
  }
  using _scrub = stub(Store.prototype, "scrub", () => {
    throw error;
  });
  assertThrows(() => machine.digest(), CorruptStateError);
}

for (const name of ["KvServer", "ShardServer"] as const) {
  Deno.test(`start: corrupt memory that is found while a ${name} opens stops it`, async () => {
    using simulation = new Simulation({ seed: 1 });
    const error = new CorruptStateError("a value");
    const attach = ReplicatedStateMachine.attach.bind(ReplicatedStateMachine);
    using _attach = stub(ReplicatedStateMachine, "attach", (opened, options) => {
      findCorruption(options.machine as { digest(): number }, error);
      return attach(opened, options);
    });
    const stops: unknown[] = [];
    await simulation.run(async () => {
      const onStopped = (reason: unknown): void => void stops.push(reason);
      const server = await starts[name]({ platform: simulation.process("n1").start(), onStopped });
      await server.close();
    });
    assertEquals(stops, [error]);
  });
}
