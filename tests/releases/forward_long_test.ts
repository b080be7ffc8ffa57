/** Nodes with `forward: true` meet a node of release 0.5.0. */
import { assertEquals, assertRejects } from "@std/assert";
import * as current from "../../mod.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { until } from "../support/until.ts";
import { unpackBundle } from "./bundle.ts";

const peers = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };

/** Starts a node that pushes its commands to `applied`, and returns the function that adds one. */
const layers = {
  async RaftServer({ RaftServer }, options, applied) {
    const server = await RaftServer.start({ ...options, apply: ({ data }) => applied.push(data[0]) });
    return (number) => server.propose(Uint8Array.of(number));
  },
  async ReplicatedStateMachine({ ReplicatedStateMachine }, options, applied) {
    const machine = { apply: (number) => applied.push(number) };
    const server = await ReplicatedStateMachine.start({ ...options, machine, maxRaftState: -1 });
    return (number) => server.submit(number);
  },
};

for (const [layer, start] of Object.entries(layers)) {
  Deno.test(`${layer}: forward gives notLeader while 0.5.0 leads, keeps the links, and works afterwards`, async () => {
    const directory = await Deno.makeTempDir({ prefix: "balsa-forward-" });
    await using stack = new AsyncDisposableStack();
    stack.defer(() => Deno.remove(directory, { recursive: true }));
    const old = await import(await unpackBundle("0.5.0", directory));
    using simulation = new Simulation({ seed: 1 });
    await simulation.run(async () => {
      const events = [];
      const applied = { n1: [], n2: [], n3: [] };
      const [addOnOld, addOnNew] = await Promise.all(
        Object.entries(peers).map(([id, listen]) => {
          const platform = simulation.process(id).start();
          const onEvent = (event) => events.push(JSON.stringify(event));
          const options = { id, listen, peers, dataDir: "data", platform, onEvent };
          if (id === "n1") return start(old, options, applied[id]);
          return start(current, { ...options, forward: true }, applied[id]);
        }),
      );
      const { network, clock } = simulation.process("operator").start();
      const members = new current.MembersClient(Object.values(peers), { network, clock });

      await members.lead("n1");
      const error = await assertRejects(() => addOnNew(1), current.NotDoneError);
      assertEquals([error.reason, current.nameOf(error.leader)], ["notLeader", "n1"]);
      await addOnOld(2);

      await members.lead("n3");
      await addOnNew(3);
      assertEquals((await assertRejects(() => addOnOld(4), old.NotDoneError)).reason, "notLeader");
      await until("the old node to apply both commands", () => applied.n1.length === 2, { clock });
      assertEquals(Object.values(applied), [[2, 3], [2, 3], [2, 3]]);
      assertEquals(events.filter((event) => event.includes("peerLost")), []);
    }, { timeoutMs: 60_000 });
  });
}
