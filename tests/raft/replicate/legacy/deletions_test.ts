/** A top-level field that a program deleted at a cluster version of release 0.1 stays deleted. */
import { assert, assertEquals } from "@std/assert";
import { minWireVersion } from "../../../../raft/core/version.ts";
import { CborWriter } from "../../../../raft/common/encoding/cbor_writer.ts";
import { ObjectMachine } from "../../../../raft/replicate/object_machine.ts";
import { PlainState } from "../../../../raft/replicate/state/state.ts";
import type { Simulation } from "../../../../raft/testing/mod.ts";
import { simulate } from "../../../support/simulate.ts";
import { slow } from "../../../support/slow.ts";
import { AppCluster } from "../app_cluster.ts";
import { type Offer, offer } from "../../../releases/old_disks/programs.ts";
import { restoreOldDisks } from "../../../releases/old_disks/restore.ts";

type Shops = AppCluster<Offer, typeof commands>;

const { state, commands } = offer;

/** An election timeout of 5 s, so that a wait for it stands out. */
const timing = { tickMs: 100, heartbeatTicks: 5, electionTimeoutTicks: 50, clockDriftBound: 1.1 };

/** Runs `test` on a stopped cluster whose program has deleted "coupon". */
async function afterDeletion(
  { version, size }: { readonly version: number; readonly size: number },
  test: (shops: Shops, events: readonly string[]) => Promise<void>,
): Promise<void> {
  const events: string[] = [];
  const start = (simulation: Simulation) =>
    new AppCluster(simulation, {
      ...{ state, commands, size, timing, timeoutMs: 60_000, upgradeAfterMs: Infinity },
      onEvent: ({ event }) => void events.push(event),
    });
  await simulate({ start, limitMs: 600_000 }, async (shops) => {
    await restoreOldDisks(shops.simulation, `coupon dropped, version ${version}, size ${size}`);
    await test(shops, events);
  });
}

function fieldsOn(shops: Shops, id: string): Promise<string[]> {
  return shops.server(id).read((shop) => Object.keys(shop));
}

for (const version of [3, 6]) {
  slow.test(`old deletions: at version ${version}, the first call waits for no election timeout, and later fields are new`, () =>
    afterDeletion({ version, size: 1 }, async (shops, events) => {
      const startMs = shops.simulation.nowMs;
      const shop = await shops.start("n1");
      assertEquals(await Promise.all([fieldsOn(shops, "n1"), shop.call.sell()]), [["price"], 2]);
      assert(shops.simulation.nowMs - startMs < 500, `the calls took ${shops.simulation.nowMs - startMs} ms`);
      assertEquals([shop.status().clusterVersion, events.includes("fieldMissing")], [minWireVersion, true]);
      await shops.stop("n1");
      await shops.start("n1", { state: () => ({ ...state(), revenue: 0 }) });
      await shops.server("n1").call.sell();
      assertEquals(await fieldsOn(shops, "n1"), ["price", "revenue"]);
    }));

  slow.test(`old deletions: at version ${version}, they survive a crash at any time during the migration`, async () => {
    for (let delayMs = 0; delayMs < 120; delayMs += 8) {
      await afterDeletion({ version, size: 3 }, async (shops) => {
        await shops.startAll();
        while (shops.leader() === null) await shops.simulation.sleep(2);
        await shops.simulation.sleep(delayMs);
        for (const id of shops.ids) shops.kill(id, "power");
        await shops.startAll();
        await shops.server("n1").call.sell();
        for (const id of shops.ids) assertEquals(await fieldsOn(shops, id), ["price"], `after ${delayMs} ms`);
      });
    }
  });
}

Deno.test("old deletions: snapshots wait from the switch until the deletions are recorded", () => {
  const machine = new ObjectMachine(state(), commands);
  machine.usesVersion(6);
  machine.apply({ kind: "initialize", state: new PlainState({ price: 1 }).encode() }, { sequence: 1 } as never);
  const before = machine.defersSnapshots;
  machine.usesVersion(minWireVersion);
  const during = machine.defersSnapshots;
  const changes = new CborWriter();
  machine.running(false).prepare({ clusterTimeMs: 1 }, changes);
  assert(machine.repeat(changes.finish(), { sequence: 1, id: 1 }));
  assertEquals([before, during, machine.defersSnapshots, machine.state.fields()], [false, true, false, ["price"]]);
});
