/** How much disk a node needs under heavy writes. All sizes are 1/512 of the real ones. */
import { assert } from "@std/assert";
import { overrideThresholds } from "../../../../raft/common/hooks/thresholds.ts";
import { sleep } from "../../../../raft/common/ports/clock.ts";
import { ReplicatedStateMachine } from "../../../../raft/mod.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { slow } from "../../../support/slow.ts";

const mebibyte = 2 * 1024;
const command = new Uint8Array(2 * mebibyte);

interface Load {
  readonly stateMebibytes: number;
  /** The durations of successive snapshots. */
  readonly snapshotsMs: readonly number[];
  /** The time between two commands. */
  readonly intervalMs: number;
}

type Member = Awaited<ReturnType<typeof startMember>>;

/** Runs a scenario on disks of the size that `docs/memory.md` gives for a full store. */
async function inCluster<Result>(
  load: Load,
  scenario: (simulation: Simulation, leader: Member, members: Member[]) => Promise<Result>,
): Promise<Result> {
  using _ = overrideThresholds((name) => name === "snapshot.defaultLogBytes" ? 32 * mebibyte : undefined);
  using simulation = new Simulation({ seed: 1 });
  const ids = ["n1", "n2"];
  const peers = Object.fromEntries(ids.map((id, at) => [id, `127.0.0.1:${7001 + at}`]));
  return await simulation.run(async () => {
    await using running = new AsyncDisposableStack();
    const members = await Promise.all(ids.map((id) => startMember(simulation, id, peers, load)));
    for (const { server } of members) running.use(server);
    const leading = () => members.find(({ server }) => server.status().role === "leader");
    while (leading() === undefined) await simulation.sleep(10);
    return await scenario(simulation, leading()!, members);
  }, { timeoutMs: 3_600_000 });
}

/** Writes until all snapshots have started. Returns how many writes found the disk full. */
function run(load: Load): Promise<number> {
  return inCluster(load, async (simulation, { server, startedAt }, members) => {
    while (startedAt.length <= load.snapshotsMs.length) {
      // A command that is throttled for too long is refused.
      await server.submit(command).catch(() => {});
      await simulation.sleep(load.intervalMs);
    }
    return members.reduce((sum, { disk }) => sum + disk.refusals, 0);
  });
}

/** `startedAt` has the number of applied commands at the start of each snapshot. */
async function startMember(simulation: Simulation, id: string, peers: Record<string, string>, load: Load) {
  const { stateMebibytes, snapshotsMs } = load;
  const process = simulation.process(id);
  const { disk } = process;
  disk.profile = { ...disk.profile, capacityBytes: (4.5 * stateMebibytes + 256) * mebibyte };
  const platform = { ...process.start(), walLimits: { segmentBytes: 16 * mebibyte } };
  const startedAt: number[] = [];
  let commands = 0;
  const machine = {
    commandCodec: { encode: (bytes: Uint8Array) => bytes, decode: (bytes: Uint8Array) => bytes },
    apply: () => ++commands,
    restore: () => Promise.resolve(),
    snapshot() {
      const durationMs = snapshotsMs[startedAt.length] ?? 0;
      startedAt.push(commands);
      return {
        async *chunks() {
          await sleep(platform.clock, durationMs);
          yield new Uint8Array(stateMebibytes * mebibyte);
        },
        release() {},
      };
    },
  };
  const options = { id, listen: peers[id]!, peers, dataDir: "/data", platform, machine };
  return { server: await ReplicatedStateMachine.start<Uint8Array, number>(options), startedAt, disk };
}

slow.test("a disk of 4.5 times the quota plus 256 MiB never fills, however slow the snapshots become", async () => {
  for (const stateMebibytes of [16, 40, 100, 128, 300, 448, 1_000]) {
    const snapshotsMs = [10, 10, 10, 20_000, 1_000, 40_000, 200, 200];
    const refusals = await run({ stateMebibytes, snapshotsMs, intervalMs: 5 });
    assert(refusals === 0, `${refusals} writes were refused with a state of ${stateMebibytes} MiB`);
  }
});
