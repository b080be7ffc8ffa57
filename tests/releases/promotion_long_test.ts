/** A node of release 0.5.0 joins a cluster of this release, and the other way round. */
import { assert, assertEquals } from "@std/assert";
import * as current from "../../mod.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { unpackBundle } from "./bundle.ts";

const first = "127.0.0.1:7001";
const second = "127.0.0.1:7002";

/** Adds a node with a slow restore. Returns whether the restore had ended when `add` resolved. */
async function addsAfterRestore(leader: typeof current, learner: typeof current, voter: boolean): Promise<boolean> {
  using simulation = new Simulation({ seed: 1 });
  let isRestored = false;
  const optionsOf = (id: string) => ({
    id,
    dataDir: "data",
    platform: simulation.process(id).start(),
    limits: { maxRetainedBytes: 0 },
    onEvent() {},
    apply() {},
    async restore() {
      await simulation.sleep(3_000);
      isRestored = true;
    },
  });
  return await simulation.run(async () => {
    const n1 = await leader.RaftServer.start({ ...optionsOf("n1"), listen: first, peers: { n1: first } });
    await n1.snapshot((await n1.propose(new Uint8Array(1))).index, new Uint8Array(1));
    await learner.RaftServer.start({ ...optionsOf("n2"), listen: second, join: [first] });
    await new current.MembersClient([first], simulation.process("operator").start()).add("n2", second, { voter });
    return isRestored;
  });
}

Deno.test("add waits for the new member's restore, unless a leader of 0.5.0 promotes it", async () => {
  const directory = await Deno.makeTempDir({ prefix: "balsa-promotion-" });
  await using stack = new AsyncDisposableStack();
  stack.defer(() => Deno.remove(directory, { recursive: true }));
  const old: typeof current = await import(await unpackBundle("0.5.0", directory));
  assert(await addsAfterRestore(current, old, true));
  assert(await addsAfterRestore(current, old, false));
  assert(await addsAfterRestore(old, current, false));
  assertEquals(await addsAfterRestore(old, current, true), false);
});
