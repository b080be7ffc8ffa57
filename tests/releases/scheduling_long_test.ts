/** Tests that what cluster version 7 added to `replicate()` opens intact in every later release. */
import { assertEquals, assertRejects } from "@std/assert";
import { CommandError, replicate, ReplicatedMap } from "../../mod.ts";
import type { EffectContext } from "../../raft/mod.ts";
import { until } from "../support/until.ts";
import { dayMs } from "./data/expiring_keys.ts";
import { releases } from "./releases.ts";
import { type EffectIds, lettersOf, schedulingProgram } from "./data/scheduling_program.ts";
import { type Stage, stages } from "./data/stages.ts";
import { StoredData, type StoredNode } from "./data/stored_data.ts";

const sources = ["data directory", "backup"] as const;

/** Returns the options of a node that has the program's data. */
function nodeFrom(data: StoredData, source: typeof sources[number]): Promise<StoredNode> {
  return source === "backup" ? data.restored("scheduling/program.backup") : data.soleNodeIn("scheduling", "r1", 19);
}

for (const { name: release } of releases.filter(({ clusterVersion }) => clusterVersion >= 7)) {
  for (const source of sources) {
    Deno.test(`data of ${release}: a program's ${source} keeps its version, state and idempotency keys`, async () => {
      await using data = await StoredData.of(release);
      await using app = await replicate({
        ...await nodeFrom(data, source),
        ...schedulingProgram(ReplicatedMap, 3, () => {}),
      });
      for (const [at, stage] of stages.entries()) {
        assertEquals(await app.call.prepare(stage, { idempotencyKey: `result ${stage}` }), { stage, run: at + 1 });
      }
      const found = await app.read(({ inbox, moved, padding: _, ...state }) => ({
        ...state,
        inbox: [...inbox],
        moved: stages.map((stage) => [...moved[stage] ?? []]),
      }));
      // The fields "snapshot" and "log" stay deleted, although `state()` has them.
      assertEquals(found, {
        migrations: [1, 2],
        fired: [],
        runs: 2,
        inbox: [],
        moved: stages.map((stage) => lettersOf(stage).slice(1)),
        bytes: new Uint8Array(1_000).fill(7).with(100, 255).with(900, 255),
      });
    });

    Deno.test(`data of ${release}: a program's ${source} keeps the errors of idempotency keys`, async () => {
      await using data = await StoredData.of(release);
      const program = schedulingProgram(ReplicatedMap, 3, () => {});
      // This command succeeds, so an error can only be the stored one.
      const commands = { ...program.commands, fail(_state: object, _stage: Stage): void {} };
      await using app = await replicate({ ...await nodeFrom(data, source), ...program, commands });
      for (const stage of stages) {
        const repeat = () => app.call.fail(stage, { idempotencyKey: `error ${stage}` });
        const { code, cause } = await assertRejects(repeat, CommandError, `failed in ${stage}`);
        assertEquals([code, cause?.status, cause?.stack], ["taken", 409, `the stack of ${stage}`]);
        assertEquals(String(cause?.cause), "RangeError: no seat");
      }
    });

    Deno.test(`data of ${release}: a program's ${source} runs its timers, recurring work and effects`, async () => {
      // The timers are due after one day, and the recurring work after two.
      await using data = await StoredData.of(release, { laterMs: 3 * dayMs });
      const ids = await data.facts<EffectIds>("scheduling/facts.json");
      const mailed = new Map<Stage, EffectContext>();
      await using app = await replicate({
        ...await nodeFrom(data, source),
        ...schedulingProgram(ReplicatedMap, 3, (stage, context) => void mailed.set(stage, context)),
      });
      const due = stages.flatMap((stage) => [`timer ${stage}`, `keyed timer ${stage}`, `recurring ${stage}`]);
      const fired = () => app.read(({ fired }) => fired.toSorted());
      await until("all jobs", async () => mailed.size === stages.length && (await fired()).length >= due.length);
      assertEquals(await fired(), due.toSorted());
      for (const [stage, { id, attempt }] of mailed) assertEquals([id, attempt > 1], [ids[stage], true]);
    });

    Deno.test(`data of ${release}: a program's ${source} keeps the keys of its timers`, async () => {
      await using data = await StoredData.of(release);
      await using app = await replicate({
        ...await nodeFrom(data, source),
        ...schedulingProgram(ReplicatedMap, 3, () => {}),
      });
      for (const [at, stage] of stages.entries()) {
        await app.call.cancel(stage);
        assertEquals(app.status().figures.timers, 5 - at, "each stage has two timers and recurring work");
      }
    });
  }
}
