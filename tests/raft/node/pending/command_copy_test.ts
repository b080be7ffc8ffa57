import { assert, assertEquals } from "@std/assert";
import { RaftServer, ReplicatedStateMachine } from "../../../../mod.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { Cluster } from "../support/cluster.ts";

const machine = { apply() {}, query() {} };
const layers = {
  propose: (options) => RaftServer.start({ ...options, apply() {} }),
  submit: (options) => ReplicatedStateMachine.start({ ...options, machine, maxRaftState: -1 }),
};

function buffersOf({ node }) {
  const commands = node.readableState.log.slice(1, 100, Infinity).filter(({ kind }) => kind === "command");
  return new Set(commands.map(({ data }) => data.buffer));
}

for (const [call, start] of Object.entries(layers)) {
  Deno.test(`command copies: those of ${call}() share a buffer, but not with another log`, async () => {
    using simulation = new Simulation({ seed: 1 });
    const optionsOf = (id) => ({ dataDir: "/data", listen: "127.0.0.1:0", platform: simulation.process(id).start() });
    await simulation.run(async () => {
      await using first = await start(optionsOf("n1"));
      await using second = await start(optionsOf("n2"));
      for (const server of [first, second, first, second]) await server[call](new Uint8Array(100));
      assertEquals(buffersOf(first).size, 1);
      assert(buffersOf(first).isDisjointFrom(buffersOf(second)));
    });
  });
}

Deno.test("command copies: a program's own storage and transport get a buffer for each", async () => {
  await using cluster = await Cluster.start(1);
  const { replica } = await cluster.elect();
  await cluster.outcome(replica.submit("first"));
  await cluster.outcome(replica.submit("second"));
  assertEquals(buffersOf(replica).size, 2);
});
