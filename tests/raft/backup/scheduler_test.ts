/** Tests which scheduled backups are deleted, and the order of their names. */
import { assertEquals, assertMatch } from "@std/assert";
import { openBackup, saveFile } from "../../../raft/backup/file.ts";
import { Scheduler } from "../../../raft/backup/scheduler.ts";
import { type Clock, realRandom, sleep } from "../../../raft/common/ports/clock.ts";
import { emptyConfiguration } from "../../../raft/core/configuration.ts";
import { mintClusterId } from "../../../raft/members/discovery/bootstrap.ts";
import { originFrom } from "../../../raft/members/discovery/continued.ts";
import { mintSuccessorId } from "../../../raft/members/discovery/lineage.ts";
import { SeededRandom } from "../../../raft/testing/mod.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import { emptyState, TemporaryFolder } from "./files.ts";

const dayMs = 24 * 3_600_000;
const today = 15;
const nameOf = (day: number): string => `balsa-c-2030-01-${day}T00-00-00Z`;

function clockAt(wallMs: number): Clock {
  return { wallMs: () => wallMs, monotonicMs: () => 0, after: () => ({ cancel(): void {} }) };
}

/** Lets a daily schedule check its directory once on each of the days. Returns the days on which it saved. */
async function checkOn(
  days: readonly number[],
  directory: string,
  keep: number,
  betweenChecks = (): void => {},
): Promise<number[]> {
  const checked = Promise.withResolvers<void>();
  const left = [...days];
  const saved: number[] = [];
  const clock: Clock = {
    ...clockAt(0),
    wallMs: () => Date.UTC(2030, 0, left[0]),
    after(delayMs, check) {
      // The timers during a check are shorter than the pause after it.
      if (delayMs > 60_000) {
        left.shift();
        if (left.length > 0) betweenChecks();
        queueMicrotask(left.length > 0 ? check : checked.resolve);
      }
      return { cancel(): void {} };
    },
  };
  const scheduler = new Scheduler(
    { directory, everyMs: dayMs, keep },
    {
      name: "n1",
      clock,
      random: realRandom,
      emit: (_event, message) => message.includes("The next attempt") && checked.reject(new Error(message)),
      metrics: undefined,
      clusterId: () => "c",
      save(path) {
        saved.push(...left.slice(0, 1));
        return saveFile(path, () => Promise.resolve(emptyState("c")), {});
      },
    },
  );
  await checked.promise.finally(() => scheduler.close());
  return saved;
}

/** The numbers are the days of the backups. */
const cases = [
  { name: "only the newest are kept", keep: 2, intact: [12, 13, 14], damaged: [], left: [14, 15] },
  { name: "a damaged newest file does not count", keep: 2, intact: [12, 13], damaged: [14], left: [13, 14, 15] },
  { name: "a damaged older file does not count", keep: 3, intact: [11, 12, 14], damaged: [13], left: [12, 13, 14, 15] },
  { name: "a damaged file goes when it is too old", keep: 2, intact: [14], damaged: [13], left: [14, 15] },
  { name: "a damaged file of the next period does not count", keep: 1, intact: [14], damaged: [16], left: [15, 16] },
  { name: "the future neither counts nor is deleted", keep: 2, intact: [13, 14, 20], damaged: [], left: [14, 15, 20] },
];

for (const { name, keep, intact, damaged, left } of cases) {
  Deno.test(`backup retention: ${name}`, async () => {
    using folder = new TemporaryFolder();
    const pathOf = (day: number): string => `${folder.path}/${nameOf(day)}`;
    for (const day of [...intact, ...damaged]) await saveFile(pathOf(day), () => Promise.resolve(emptyState("c")), {});
    for (const day of damaged) await Deno.truncate(pathOf(day), (await Deno.stat(pathOf(day))).size - 1);
    await checkOn([today], folder.path, keep);
    assertEquals(folder.names(), left.map(nameOf));
  });
}

Deno.test("backup schedule: a file from the future does not replace the backup of its day", async () => {
  using folder = new TemporaryFolder();
  for (const day of [17, 18]) {
    await saveFile(`${folder.path}/${nameOf(day)}`, () => Promise.resolve(emptyState("c")), {});
  }
  assertEquals(await checkOn([15, 16, 17, 17, 18], folder.path, 2), [15, 16, 17, 18]);
  assertEquals(folder.names(), [17, 18].map(nameOf));
});

Deno.test("backup schedule: a backup that is overwritten with damage of the same size is saved again", async () => {
  using folder = new TemporaryFolder();
  const path = `${folder.path}/${nameOf(today)}`;
  const damage = (): void => {
    const bytes = Deno.readFileSync(path);
    Deno.writeFileSync(path, bytes.map((byte, at) => at === bytes.length - 1 ? byte ^ 1 : byte));
    // The file system's clock may not have advanced since the save.
    const laterSeconds = Date.now() / 1000 + 60;
    Deno.utimeSync(path, laterSeconds, laterSeconds);
  };
  assertEquals(await checkOn([today, today], folder.path, 2, damage), [today, today]);
  await openBackup(path);
});

Deno.test("backup names: each restore sorts last, also if the same backup is restored twice", () => {
  const random = new SeededRandom(1);
  for (let round = 0; round < 100; round++) {
    const root = mintClusterId(random);
    const restore = (id: string, days: number): string =>
      mintSuccessorId(originFrom([id]), clockAt(days * dayMs), random);
    const first = restore(root, 20_000);
    const second = restore(root, 20_001);
    const withWrongClock = restore(second, 1);
    const names = [root, first, second, withWrongClock].map((id) => `balsa-${id}-2030-01-15T00-00-00Z`);
    assertEquals(names.toSorted(), names);
  }
});

const closings = [
  { who: "the only member warns after five seconds", state: "running", voters: ["n1"], waits: true },
  { who: "a member of a larger cluster does not wait", state: "running", voters: ["n1", "n2"], waits: false },
  { who: "a failed node does not wait", state: "failed", voters: ["n1"], waits: false },
] as const;

for (const { who, state, voters, waits } of closings) {
  Deno.test(`a slow backup at the close: ${who}`, async () => {
    using folder = new TemporaryFolder();
    const clock = new ManualClock();
    const events: string[] = [];
    const saving = Promise.withResolvers<void>();
    const scheduler = new Scheduler(
      { directory: folder.path },
      {
        name: "n1",
        clock,
        random: realRandom,
        emit: (event) => events.push(event),
        metrics: undefined,
        clusterId: () => "c",
        save(_path, { signal }) {
          saving.resolve();
          return sleep(clock, dayMs, signal);
        },
      },
    );
    await saving.promise;
    const configuration = { ...emptyConfiguration, voters };
    const finishing = scheduler.finish({ state, configuration }).then(() => events.push("finished"));
    if (waits) {
      await clock.advance(4_999);
      assertEquals(events, []);
      await clock.advance(1);
    }
    await finishing;
    await scheduler.close();
    assertEquals(events, waits ? ["backupFailed", "finished"] : ["finished"]);
  });
}

Deno.test("a close that times out after the save warns only about the old backups", async () => {
  using folder = new TemporaryFolder();
  await checkOn([today - 2, today - 1], folder.path, 2);
  const clock = new ManualClock();
  clock.wallOffsetMs = Date.UTC(2030, 0, today) - clock.wallMs();
  const warnings: string[] = [];
  const scheduler = new Scheduler(
    { directory: folder.path, everyMs: dayMs, keep: 2 },
    {
      name: "n1",
      clock,
      random: realRandom,
      emit: (event, message) => event === "backupSaved" ? clock.advanceNow(5_000) : warnings.push(message),
      metrics: undefined,
      clusterId: () => "c",
      save: (path) => saveFile(path, () => Promise.resolve(emptyState("c")), {}),
    },
  );
  await scheduler.finish({ state: "running", configuration: { ...emptyConfiguration, voters: ["n1"] } });
  await scheduler.close();
  // A later run waits for the abandoned check, so that no file is open when the test ends.
  assertEquals(await checkOn([today], folder.path, 2), []);
  assertMatch(warnings.join(), /^Saved a backup .* cannot check and delete the old ones .* lower `keep`/);
});
