/**
 * Overload control must not fail what the cluster can carry. Each random cell runs with the control switched off, and
 * then with it. `HEALTHY_LOAD_SEED=TEXT` selects other cells.
 */
import { assertEquals, assertLess } from "@std/assert";
import { cellOf } from "./cells.ts";
import { run, runWithoutControl } from "./run.ts";

const cellCount = 40;
/** A cell is healthy if no put takes longer without the control. The default timeout is 10 s. */
const comfortableMs = 8_000;

Deno.test("healthy load: no put fails that succeeds comfortably without overload control", async () => {
  const seed = Deno.env.get("HEALTHY_LOAD_SEED") ?? "1";
  const failures: string[] = [];
  let healthyCount = 0;
  for (let number = 0; number < cellCount; number++) {
    const cell = cellOf(`${seed}/${number}`);
    const reference = await runWithoutControl(cell);
    if (reference.failed > 0 || reference.slowestMs > comfortableMs) continue;
    healthyCount++;
    const { failed } = await run(cell);
    if (failed === 0) continue;
    failures.push(`${failed} puts failed; at most ${reference.slowestMs} ms without: ${JSON.stringify(cell)}`);
  }
  assertEquals(failures, []);
  assertLess(cellCount / 2, healthyCount, "too few cells are healthy for the comparison to mean much");
});

Deno.test("healthy load: one client's burst of 6 MB succeeds although only five fsyncs fit its timeout", async () => {
  const { failed } = await run({
    seed: "burst",
    workers: 120,
    putsPerWorker: 1,
    spreadMs: 0,
    clients: 1,
    valueBytes: 50_000,
    disks: { kind: "steady", ms: 1_800 },
    sparesLeader: false,
    peerLink: Infinity,
  });
  assertEquals(failed, 0);
});

Deno.test("healthy load: values of 1 MB succeed on slow fsyncs, although no write can be smaller than one", async () => {
  const { failed } = await run({
    seed: "large values",
    workers: 8,
    putsPerWorker: 2,
    spreadMs: 0,
    clients: 1,
    valueBytes: 1_000_000,
    disks: { kind: "steady", ms: 1_500 },
    sparesLeader: false,
    peerLink: Infinity,
  });
  assertEquals(failed, 0);
});
