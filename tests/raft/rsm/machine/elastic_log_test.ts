/** How often a node under heavy writes takes snapshots, and how much disk it needs. All sizes are 1/512 of the real ones. */
import { assert, assertEquals } from "@std/assert";
import { overrideThresholds } from "../../../../raft/common/hooks/thresholds.ts";
import { sleep } from "../../../../raft/common/ports/clock.ts";
import { type DurableState, ReplicatedStateMachine } from "../../../../raft/mod.ts";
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
  readonly maxRaftState?: number;
  readonly durable?: DurableState;
  readonly voters?: number;
}

interface Outcome {
  /** The log between the last two snapshots. */
  readonly logMebibytes: number;
  /** How many writes found the disk full. */
  readonly refusals: number;
}

type Member = Awaited<ReturnType<typeof startMember>>;

/** Runs a scenario on disks of the size that `docs/memory.md` gives for a full store. */
async function inCluster<Result>(
  load: Load,
  scenario: (simulation: Simulation, leader: Member, members: Member[]) => Promise<Result>,
): Promise<Result> {
  using _ = overrideThresholds((name) => name === "snapshot.defaultLogBytes" ? 32 * mebibyte : undefined);
  using simulation = new Simulation({ seed: 1 });
  const ids = ["n1", "n2", "n3"].slice(0, load.voters ?? 2);
  const peers = Object.fromEntries(ids.map((id, at) => [id, `127.0.0.1:${7001 + at}`]));
  return await simulation.run(async () => {
    await using running = new AsyncDisposableStack();
    const members = await Promise.all(ids.map((id) => startMember(simulation, id, peers, load)));
    for (const { server } of members) running.use(server);
    const leading = () => members.find(({ server }) => server.status().role === "leader");
    while (leading() === undefined) await simulation.sleep(10);
    // A durable state may be saved before its first reset.
    for (const member of members) member.startedAt.length = 0;
    return await scenario(simulation, leading()!, members);
  }, { timeoutMs: 3_600_000 });
}

/** Writes until all snapshots have started. */
function run(load: Load): Promise<Outcome> {
  return inCluster(load, async (simulation, { server, startedAt }, members) => {
    while (startedAt.length <= load.snapshotsMs.length) {
      // A command that is throttled for too long is refused.
      await server.submit(command).catch(() => {});
      await simulation.sleep(load.intervalMs);
    }
    const [before = 0, last = 0] = startedAt.slice(-2);
    const refusals = members.reduce((sum, { disk }) => sum + disk.refusals, 0);
    return { logMebibytes: (last - before) * command.length / mebibyte, refusals };
  });
}

/** `startedAt` has the number of applied commands at the start of each snapshot. */
async function startMember(simulation: Simulation, id: string, peers: Record<string, string>, load: Load) {
  const { stateMebibytes, snapshotsMs, maxRaftState, durable } = load;
  const process = simulation.process(id);
  const { disk } = process;
  disk.profile = { ...disk.profile, capacityBytes: (4.5 * stateMebibytes + 256) * mebibyte };
  const platform = { ...process.start(), walLimits: { segmentBytes: 16 * mebibyte } };
  const startedAt: number[] = [];
  let commands = 0;
  const machine = {
    durable,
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
  const options = { id, listen: peers[id]!, peers, dataDir: "/data", platform, maxRaftState, machine };
  return { server: await ReplicatedStateMachine.start<Uint8Array, number>(options), startedAt, disk };
}

const heavy: Load = { stateMebibytes: 100, snapshotsMs: [200, 200, 200], intervalMs: 10 };

slow.test("under heavy writes the pause lasts for a longer log, unless the threshold is given or the state is durable", async () => {
  const durable = { position: () => null, commit: () => {}, reset: () => {} };
  const slower = [100, 500].map((intervalMs) => ({ ...heavy, intervalMs }));
  const loads = [heavy, { ...heavy, maxRaftState: 32 * mebibyte }, { ...heavy, durable }, ...slower];
  const logs: number[] = [];
  for (const load of loads) logs.push((await run(load)).logMebibytes);
  assertEquals(logs, [94, 64, 64, 64, 32]);
});

/** Writes until 56 MiB of log follow the first snapshot, which is far beyond the threshold. */
async function writeUntilOverdue(simulation: Simulation, { server, startedAt }: Member, load: Load): Promise<void> {
  const write = () => server.submit(command).then(() => simulation.sleep(load.intervalMs));
  while (startedAt.length === 0) await write();
  for (let count = 0; count < 28; count++) await write();
}

const logMebibytesOf = ({ server }: Member) => server.status().storage.logBytes / mebibyte;

slow.test("a postponed snapshot starts a second after the last write, or within a minute if a few go on", async () => {
  const load = { ...heavy, snapshotsMs: [1_150], intervalMs: 200 };
  for (const [calmMs, trickles] of [[1_100, false], [45_000, true]] as const) {
    await inCluster(load, async (simulation, leader, members) => {
      await writeUntilOverdue(simulation, leader, load);
      assertEquals(members.map((member) => logMebibytesOf(member) > 48), [true, true]);
      for (let elapsedMs = 0; trickles && elapsedMs < calmMs; elapsedMs += 900) {
        await leader.server.submit(new Uint8Array(1)).then(() => simulation.sleep(900));
      }
      if (!trickles) await simulation.sleep(calmMs);
      assertEquals(members.map((member) => logMebibytesOf(member) < 8), [true, true]);
    });
  }
});

slow.test("a closing node saves a postponed snapshot, but spends less than 2 s on it", async () => {
  for (const [secondMs, isSaved] of [[200, true], [60_000, false]] as const) {
    const load = { ...heavy, snapshotsMs: [200, secondMs], intervalMs: 50 };
    await inCluster(load, async (simulation, leader, members) => {
      await writeUntilOverdue(simulation, leader, load);
      assertEquals(members.map(({ startedAt }) => startedAt.length), [1, 1]);
      const sinceMs = simulation.nowMs;
      await Promise.all(members.map(({ server }) => server[Symbol.asyncDispose]()));
      assert(simulation.nowMs - sinceMs < 2_000);
      assertEquals(members.map((member) => logMebibytesOf(member) < 1), [isSaved, isSaved]);
    });
  }
});

slow.test("a leader does not postpone a snapshot while a follower is behind the last one", async () => {
  const load = { ...heavy, snapshotsMs: [200, 200], intervalMs: 100, voters: 3 };
  await inCluster(load, async (simulation, leader, members) => {
    const [absent, present] = members.filter((member) => member !== leader);
    await absent.server[Symbol.asyncDispose]();
    await writeUntilOverdue(simulation, leader, load);
    assertEquals([leader, present].map(({ startedAt }) => startedAt.length), [2, 1]);
  });
});

slow.test("a snapshot that a close could not finish is not postponed", async () => {
  const { logMebibytes } = await run({ ...heavy, snapshotsMs: [1_250, 1_250], intervalMs: 500 });
  assertEquals(logMebibytes, 32);
});

slow.test("a sole voter's log is not lengthened, because its spare snapshot needs the space", async () => {
  assertEquals((await run({ ...heavy, voters: 1 })).logMebibytes, 64);
});

slow.test("a disk of 4.5 times the quota plus 256 MiB never fills, however slow the snapshots become", async () => {
  for (const stateMebibytes of [16, 40, 100, 128, 300, 448]) {
    const snapshotsMs = [10, 10, 10, 20_000, 1_000, 40_000, 200, 200];
    const { refusals } = await run({ stateMebibytes, snapshotsMs, intervalMs: 5 });
    assert(refusals === 0, `${refusals} writes were refused with a state of ${stateMebibytes} MiB`);
  }
});
