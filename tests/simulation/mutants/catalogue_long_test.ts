/**
 * What comes out when a mistake is planted is a program, and the swarm finds gross ones soon. `catalogue_test.ts` shows that each
 * patch finds its text.
 */
import { assert, assertEquals } from "@std/assert";
import { catalogue } from "./catalogue.ts";
import { type Edit, editsOf, locate, type Mutant } from "./mutant.ts";
import { tryMutant } from "./trial.ts";
import { readSource, sourcesOf, Workshop } from "./scratch_copy.ts";

/** Mutants in groups whose edits do not touch each other, so that one run of the type checker does for a group. */
function groupsOf(mutants: readonly Mutant[], sources: ReadonlyMap<string, string>): Edit[][] {
  interface Group {
    readonly edits: Edit[];
    readonly taken: { readonly file: string; readonly from: number; readonly to: number }[];
  }
  const groups: Group[] = [];
  for (const mutant of mutants) {
    const places = editsOf(mutant).map((edit) => {
      const from = locate(sources.get(edit.file) ?? "", edit);
      return { file: edit.file, from, to: from + edit.find.length };
    });
    const isFree = ({ taken }: Group): boolean =>
      places.every(({ file, from, to }) =>
        taken.every((other) => other.file !== file || to <= other.from || other.to <= from)
      );
    let group = groups.find(isFree);
    if (group === undefined) {
      group = { edits: [], taken: [] };
      groups.push(group);
    }
    group.edits.push(...editsOf(mutant));
    group.taken.push(...places);
  }
  return groups.map(({ edits }) => edits);
}

Deno.test("every mutant is a program that passes the type checker", async () => {
  const groups = groupsOf(catalogue, await sourcesOf(catalogue));
  await using workshop = await Workshop.open();
  // What a mutant leaves unused is no mistake of the mutant.
  const { compilerOptions } = JSON.parse(await readSource("deno.json"));
  const relaxed = { ...compilerOptions, noUnusedLocals: false, noUnusedParameters: false };
  await Deno.writeTextFile(
    `${workshop.directory}/deno.json`,
    JSON.stringify({ compilerOptions: relaxed, lock: false }),
  );
  for (const edits of groups) {
    await workshop.plant(edits);
    const { success, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["check", "--quiet", "tests/simulation/run_seed.ts", "tests/simulation/shards/run_shard_seed.ts"],
      cwd: workshop.directory,
      env: { NO_COLOR: "1", DENO_DIR: `${workshop.directory}/.deno` },
    }).output();
    assert(success, new TextDecoder().decode(stderr));
    await workshop.restore(edits);
  }
});

Deno.test("gross mistakes are found within a few seeds, and the sources as they are pass the same seeds", async () => {
  await using workshop = await Workshop.open();
  const budget = { firstSeed: 1, seeds: 5, timeMs: 120_000 };
  for (const name of ["second-vote-in-a-term", "no-truncation-at-a-conflict", "retry-executed-again"]) {
    const mutant = catalogue.find((one) => one.name === name);
    assert(mutant !== undefined);
    const { verdict } = await tryMutant(workshop, mutant, { ...budget, seeds: 50 });
    assertEquals(verdict.kind, "caught", `${name}: ${JSON.stringify(verdict)}`);
  }
  const { verdict } = await tryMutant(workshop, null, { ...budget, seeds: 3 });
  assertEquals(verdict, { kind: "passed" });
});

Deno.test("the run that has caught a mutant comes first; when it finds nothing the mutant is looked for all the same", async () => {
  await using workshop = await Workshop.open();
  const budget = { firstSeed: 1, seeds: 50, timeMs: 120_000 };
  const mutant = catalogue.find(({ name }) => name === "second-vote-in-a-term");
  assert(mutant !== undefined);
  const { verdict } = await tryMutant(workshop, mutant, budget);
  assert(verdict.kind === "caught" && !verdict.isAgain, JSON.stringify(verdict));
  const { seed, focus } = verdict;
  const lastCatch = focus === undefined ? { seed } : { seed, focus };
  const again = await tryMutant(workshop, mutant, { ...budget, firstSeed: 1000 }, { lastCatch });
  assertEquals(again.verdict, { ...verdict, seeds: 1, isAgain: true });
  // A check that this run violates in no way: it finds nothing, and so do the others.
  const nothing = await tryMutant(workshop, mutant, { ...budget, seeds: 1 }, { lastCatch, only: "determinism" });
  assertEquals(nothing.verdict, { kind: "passed" });
});
