/**
 * Every mutant compiles, and the swarm catches blatant mutants quickly. `catalogue_test.ts` checks that every patch
 * applies.
 */
import { assert, assertEquals } from "@std/assert";
import { catalogue } from "./catalogue.ts";
import { type Edit, editsOf, locate, type Mutant } from "./mutant.ts";
import { tryMutant } from "./trial.ts";
import { readSource, ScratchCopy, sourcesOf } from "./scratch_copy.ts";

/** Groups mutants whose edits do not overlap, so that each group needs only one run of the type checker. */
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

Deno.test("every mutant passes the type checker", async () => {
  const groups = groupsOf(catalogue, await sourcesOf(catalogue));
  await using copy = await ScratchCopy.open();
  // A mutant may leave variables unused.
  const { compilerOptions } = JSON.parse(await readSource("deno.json"));
  const relaxed = { ...compilerOptions, noUnusedLocals: false, noUnusedParameters: false };
  await Deno.writeTextFile(
    `${copy.directory}/deno.json`,
    JSON.stringify({ compilerOptions: relaxed, lock: false }),
  );
  for (const edits of groups) {
    await copy.apply(edits);
    const { success, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["check", "--quiet", "tests/simulation/run_seed.ts", "tests/simulation/shards/run_shard_seed.ts"],
      cwd: copy.directory,
      env: { NO_COLOR: "1", DENO_DIR: `${copy.directory}/.deno` },
    }).output();
    assert(success, new TextDecoder().decode(stderr));
    await copy.restore(edits);
  }
});

Deno.test("blatant mutants are caught within a few seeds, and the unmodified sources pass the same seeds", async () => {
  await using copy = await ScratchCopy.open();
  const budget = { firstSeed: 1, seeds: 5, timeMs: 600_000 };
  for (const name of ["second-vote-in-a-term", "no-truncation-at-a-conflict", "retry-executed-again"]) {
    const mutant = catalogue.find((one) => one.name === name);
    assert(mutant !== undefined);
    const { verdict } = await tryMutant(copy, mutant, { ...budget, seeds: 50 });
    assertEquals(verdict.kind, "caught", `${name}: ${JSON.stringify(verdict)}`);
  }
  const { verdict } = await tryMutant(copy, null, { ...budget, seeds: 3 });
  assertEquals(verdict, { kind: "passed" });
});

Deno.test("the run that last caught a mutant is tried first; if that run now passes, the usual search follows", async () => {
  await using copy = await ScratchCopy.open();
  const budget = { firstSeed: 1, seeds: 50, timeMs: 600_000 };
  const mutant = catalogue.find(({ name }) => name === "second-vote-in-a-term");
  assert(mutant !== undefined);
  const { verdict } = await tryMutant(copy, mutant, budget);
  assert(verdict.kind === "caught" && !verdict.isAgain, JSON.stringify(verdict));
  const { seed, focus } = verdict;
  const lastCatch = focus === undefined ? { seed } : { seed, focus };
  const again = await tryMutant(copy, mutant, { ...budget, firstSeed: 1000 }, { lastCatch });
  assertEquals(again.verdict, { ...verdict, seeds: 1, isAgain: true });
  // Only the check "determinism" is enabled. The mutant does not violate it, so the recorded run and all other runs
  // pass.
  const nothing = await tryMutant(copy, mutant, { ...budget, seeds: 1 }, { lastCatch, only: "determinism" });
  assertEquals(nothing.verdict, { kind: "passed" });
});
