/** A deploy cannot make a node that resumes from its spare differ from one that replays the log. */
import { assert, assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { ObjectMachine } from "../../../../raft/replicate/object_machine.ts";
import { spareNames } from "../../../../raft/storage/spare_snapshot.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { dataDir } from "../../../support/simulated_cluster.ts";
import { AppCluster } from "../app_cluster.ts";

const deposits = 40;

/** The note makes the log long enough for a spare. */
const commandsWith = (fee: number) => ({
  deposit(ledger: { total: number; note: string }, note: string): void {
    ledger.total += 10 - fee;
    ledger.note = note;
  },
});

Deno.test("deploy: after a changed command, a node that replays the log agrees with those that resume", async () => {
  using simulation = new Simulation({ seed: 1, disk: { isShared: true } });
  const failures: string[] = [];
  const cluster = new AppCluster(simulation, {
    state: () => ({ total: 0, note: "" }),
    commands: commandsWith(0),
    onEvent: ({ level, message }) => void (level === "error" && failures.push(message)),
  });
  const totals = () => Promise.all(cluster.ids.map((id) => cluster.server(id).read(({ total }) => total)));
  /** Starts all nodes with the changed command, and returns the number of changes that they have replayed. */
  const deploy = async (): Promise<number> => {
    const { repeat } = ObjectMachine.prototype;
    let replayed = 0;
    using _repeat = stub(
      ObjectMachine.prototype,
      "repeat",
      function (this: ObjectMachine<object>, ...args: Parameters<typeof repeat>) {
        replayed++;
        return repeat.call(this, ...args);
      },
    );
    await cluster.startAll({ commands: commandsWith(1) });
    await totals();
    return replayed;
  };
  await simulation.run(async () => {
    await cluster.startAll();
    for (let at = 0; at < deposits; at++) await cluster.server("n1").call.deposit(`${at}`.padEnd(4_000));
    await totals();
    await cluster.stopAll();
    assert(await deploy() < deposits, "no node has resumed");
    await cluster.server("n1").call.deposit("");
    await cluster.stopAll();

    const { disk } = simulation.process("n3");
    for (const name of spareNames(disk.list(dataDir))) disk.directory(dataDir).remove(name);
    assert(await deploy() >= deposits, "n3 has not replayed the log");
    await cluster.server("n3").call.deposit("");
    assertEquals(await totals(), [418, 418, 418]);
    await cluster.stopAll();
  });
  assertEquals(failures, []);
});
