/** Tests that the benchmarks of records and of `RaftServer` work, with the peers that are installed. */
import { assert, assertEquals } from "@std/assert";
import { outputOf } from "./peers/processes.ts";
import { launcherOf, measureLibrary } from "./peers/programs.ts";

Deno.test("bench: every mix and every steady load has a result", async () => {
  const json = await Deno.makeTempFile();
  try {
    const parts = "--only=mixes,steady,steady-single,steady-bulk,steady-recovery,steady-tables,steady-map";
    const tiny = [parts, "--keys=300", "--value-bytes=100", "--seconds=0.05", "--trials=1", `--json=${json}`];
    await outputOf(Deno.execPath(), ["task", "bench", ...tiny], { cwd: new URL("../..", import.meta.url) });
    const { sections } = JSON.parse(await Deno.readTextFile(json));
    const [mixes, steady, single, bulk, recovery, ...growing] = sections.map(({ tables }) => tables[0].rows);
    const rowCounts = ["Balsa", "Balsa, lease reads"].map((name) => mixes.filter((row) => row[1] === name).length);
    assertEquals(rowCounts, [8, 2]);
    assertEquals(sections[0].tables[1].rows.map((row) => parseFloat(row[1]) > 0), [true, true]);
    assertEquals([steady[0], ...single, ...bulk, ...recovery].map(([name]) => name), [
      "Balsa",
      "Balsa",
      "Balsa, during a backup",
      "Balsa, during a catch-up",
      "Balsa, undisturbed",
      "Balsa, a killed leader returns",
      "Balsa, a new member catches up",
    ]);
    assertEquals(
      growing.flat().map(([name]) => name),
      ["Store", "Deno KV", "ReplicatedMap"].flatMap((name) =>
        ["75 records", "150 records", "300 records", "during a backup"].map((phase) => `${name}, ${phase}`)
      ),
    );
    assert(Number(recovery[1].at(-1)) >= 1, "the election after the kill is counted");
    assert(Number(sections[1].tables[1].rows[0].at(-1)) >= 1, "the election after the restart is counted");
    for (const row of [...mixes, ...steady, ...single, ...bulk, ...recovery, ...growing.flat()]) {
      assert(parseFloat(row[2]) > 0 && parseFloat(row[3]) > 0, row.join());
    }
  } finally {
    await Deno.remove(json);
  }
});

Deno.test("bench: RaftServer is measured as the other Raft libraries are", async () => {
  const points = await measureLibrary("raft_server.ts", launcherOf, [1, 16], 0.05);
  assertEquals(points.map(({ concurrency, perSecond }) => [concurrency, perSecond > 0]), [[1, true], [16, true]]);
});
