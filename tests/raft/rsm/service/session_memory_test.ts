/** The memory of sessions: clients release it, and from cluster version 8 on the quota limits it. */
import { assert, assertEquals, assertLessOrEqual } from "@std/assert";
import { firstVersions } from "../../../../raft/legacy/versions.ts";
import { Sessions } from "../../../../raft/rsm/service/server/sessions.ts";
import { closingSerial, sessionMemoryFor } from "../../../../raft/rsm/service/session_table.ts";
import { SeededRandom, Simulation } from "../../../../raft/testing/mod.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { Line } from "./line_cluster.ts";
import { slow } from "../../../support/slow.ts";

type Machine = Sessions<string, string, string, string>;

function machineOf(version: number, quotaBytes = 1 << 30): Machine {
  const machine = new Sessions(Object.assign(new Line(), { quotaBytes }));
  machine.usesVersion(version);
  return machine;
}

function open(machine: Machine, clusterTimeMs = 0): number {
  machine.apply({ kind: "open" }, { clusterTimeMs });
  return machine.sequence;
}

function send(
  machine: Machine,
  session: number,
  firstSerial: number,
  lowestSerial: number,
  count: number,
  clusterTimeMs = 0,
) {
  const commands = Array<string>(count).fill("word");
  return machine.apply({ kind: "batch", session, firstSerial, lowestSerial, commands }, { clusterTimeMs });
}

Deno.test("sessions: closing removes a session from version 8 on, and only its results before; no command runs again", () => {
  for (const [version, size] of [[firstVersions.limitsSessions - 1, 1], [firstVersions.limitsSessions, 0]] as const) {
    const machine = machineOf(version);
    const session = open(machine);
    const { sessionBytes } = machine;
    send(machine, session, 1, 1, 100);
    send(machine, session, closingSerial, closingSerial, 0);
    send(machine, session, 1, 1, 101);
    assertEquals([machine.size, machine.sessionBytes], [size, size * sessionBytes]);
    assertEquals(machine.query(["word"]), ["100"]);
  }
});

slow.test("sessions: the quota limits their memory from version 8 on, and a restored replica evicts the same sessions", () => {
  using _small = setThresholds({ "sessions.minBytes": 1 });
  const quotaBytes = 400_000;
  const random = new SeededRandom(1);
  const [old, machine] = [
    machineOf(firstVersions.limitsSessions - 1, quotaBytes),
    machineOf(firstVersions.limitsSessions, quotaBytes),
  ];
  for (let job = 0; job < 40; job++) {
    const restored = machineOf(firstVersions.limitsSessions, quotaBytes);
    const restoring = restored.restoring();
    for (const slice of machine.slices()) restoring.push(slice);
    restoring.end();
    const [count, gap] = [1 + Math.floor(200 * random.next()), Math.floor(200 * random.next())];
    const lowest = 1 + Math.floor((count + gap) * random.next());
    for (const one of [old, machine, restored]) {
      const session = open(one);
      send(one, session, 1, 1, count);
      send(one, session, 1 + count + gap, lowest, job % 3);
      open(one);
    }
    assertEquals([restored.size, restored.sessionBytes], [machine.size, machine.sessionBytes]);
    assertLessOrEqual(machine.sessionBytes, sessionMemoryFor(quotaBytes) + 200);
  }
  assertEquals(old.size, 80);
  assert(machine.size < 80);
});

Deno.test("sessions: from version 8 on, idle sessions expire a limited number at a time", () => {
  const sizes = [firstVersions.limitsSessions - 1, firstVersions.limitsSessions].map((version) => {
    const machine = machineOf(version);
    for (let n = 0; n < 2_000; n++) open(machine);
    return [1, 2].map(() => (open(machine, 2 * 3_600_000), machine.size));
  });
  assertEquals(sizes, [[1, 2], [2_000 - 1_024 + 1, 2]]);
});

slow.test("sessions: closing a Clerk ends its session, and does not cancel a write in flight", async () => {
  using simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation, { size: 1 });
  await simulation.run(async () => {
    const server = await cluster.start("n1");
    const [finished, hasty] = [cluster.client(), cluster.client()];
    await Promise.all([finished.put("a", ""), hasty.put("b", "")]);
    const unawaited = hasty.put("c", "").catch(() => {});
    await simulation.sleep(0);
    await Promise.all([finished.close(), hasty.close(), unawaited]);
    await simulation.sleep(500);
    const status = server.status();
    assertEquals([status.sessions, status.keys], [1, 3]);
  });
});

Deno.test("sessions: from version 9 on, busy sessions keep their results up to four times the limit, for 30 s", () => {
  using _small = setThresholds({ "sessions.minBytes": 10_000 });
  const survives = (version: number, results: number, afterMs: number): boolean => {
    const machine = machineOf(version, 0);
    send(machine, open(machine), 1, 1, results);
    open(machine, afterMs);
    open(machine, afterMs);
    return machine.size === 3;
  };
  // A result takes 32 bytes.
  assert(survives(firstVersions.sparesBusySessions, 1_200, 30_000));
  assert(survives(firstVersions.sparesBusySessions, 200, 30_001));
  assert(!survives(firstVersions.sparesBusySessions, 1_200, 30_001));
  assert(!survives(firstVersions.sparesBusySessions, 1_300, 0));
  assert(!survives(firstVersions.sparesBusySessions - 1, 1_200, 0));
});

Deno.test("sessions: a busy session leaves the idle ones their share", () => {
  using _small = setThresholds({ "sessions.minBytes": 16_000 });
  const machine = machineOf(firstVersions.sparesBusySessions, 0);
  for (let n = 0; n < 20; n++) open(machine);
  send(machine, machine.sequence, 1, 1, 1_000, 60_000);
  open(machine, 60_000);
  assertEquals(machine.size, 10 + 2);
});

Deno.test("sessions: a restored replica agrees on which sessions are busy", () => {
  using _small = setThresholds({ "sessions.minBytes": 16_000 });
  const random = new SeededRandom(1);
  const machine = machineOf(firstVersions.sparesBusySessions, 0);
  const ids = [open(machine)];
  for (let step = 0, nowMs = 0; step < 200; step++, nowMs += random.pick([0, 0, 5_000, 31_000])) {
    const restored = machineOf(firstVersions.sparesBusySessions, 0);
    const restoring = restored.restoring();
    for (const slice of machine.slices()) restoring.push(slice);
    restoring.end();
    const [session, serial] = [random.pick(ids.slice(-8)), 1 + random.integer(300)];
    for (const one of [machine, restored]) {
      send(one, session, serial, 1, 1, nowMs);
      open(one, nowMs);
    }
    ids.push(machine.sequence);
    assertEquals([restored.size, restored.sessionBytes], [machine.size, machine.sessionBytes]);
  }
});
