/** What becomes of a held lock when another cluster answers at the same address. */
import { assert, assertEquals } from "@std/assert";
import { Clerk, Lock } from "../../kv/mod.ts";
import { restoreBackup } from "../../raft/backup.ts";
import { scopedIdsVersion } from "../../raft/core/version.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { dataDir, Machines } from "../simulation/bad_day/machines.ts";

const leaseMs = 9_000;
const timing = { tickMs: 50, heartbeatTicks: 4, electionTimeoutTicks: 10, clockDriftBound: 1.1 };

function test(
  name: string,
  body: (simulation: Simulation, machines: Machines, lockOf: (client: string) => Lock) => Promise<void>,
): void {
  Deno.test(`replaced cluster: ${name}`, async () => {
    using simulation = new Simulation({ seed: 1 });
    const machines = new Machines(simulation, 1, { timing, maxRaftState: -1 });
    const lockOf = (client: string): Lock =>
      new Lock(new Clerk(machines.addresses, simulation.process(client).start()), "job", { leaseMs });
    await simulation.run(() => body(simulation, machines, lockOf), { timeoutMs: 120_000 });
  });
}

test("a lock that is in the restored backup stays held", async (simulation, machines, lockOf) => {
  machines.start("n1");
  const held = await lockOf("holder").acquire();
  const backup = await machines.backup();
  machines.stop("n1");
  machines.empty("n1");
  const options = { id: "n1", peers: machines.peers, dataDir };
  await machines.command("n1", (platform) => restoreBackup(backup, { ...options, platform }));
  machines.start("n1");
  await simulation.sleep(2 * leaseMs);
  assert(held.isHeld, String(held.signal.reason));
  assertEquals(await held.release(), true);
});

test("a release does not free another client's lock with the same fencing token", async (_, machines, lockOf) => {
  // These nodes count their ids from 1.
  machines.version = scopedIdsVersion - 1;
  machines.start("n1");
  const former = await lockOf("former").acquire();
  machines.stop("n1");
  machines.empty("n1");
  machines.start("n1");
  const held = await lockOf("holder").acquire();
  assertEquals([held.token, former.isHeld], [former.token, true], "the former holder has not noticed yet");
  assertEquals(await former.release(), false);
  assertEquals(await lockOf("third").tryAcquire(), null);
});
