/** The model test passes more seeds, and those of the gate catch each mutant of collections. */
import { assertEquals, assertMatch } from "@std/assert";
import { gateSeeds, modelProgram, replayCommand, runModel } from "../../simulation/collections/model/model.ts";
import { collectionMutants } from "../../simulation/mutants/collections.ts";
import { ScratchCopy } from "../../simulation/mutants/scratch_copy.ts";
import { seeds } from "../../support/seeds.ts";

Deno.test("collections: many runs of the model pass", async () => {
  for (const seed of seeds(300)) assertEquals((await runModel(seed)).violation, null, `replay: ${replayCommand(seed)}`);
});

Deno.test("collections: the model catches each mutant within the seeds of the gate", async () => {
  await using copy = await ScratchCopy.open();
  for (const mutant of collectionMutants) {
    await copy.apply([mutant]);
    const { stdout, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", "--no-config", "--no-lock", modelProgram, "1", String(gateSeeds)],
      cwd: copy.directory,
      env: { DENO_DIR: `${copy.directory}/.deno` },
    }).output();
    await copy.restore([mutant]);
    const output = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes)).join("");
    assertMatch(output, /^Seed \d+ violates collections/, `${mutant.name} was not caught: ${output}`);
    console.log(`${mutant.name}: ${output.split(": ", 2).join(": ")}`);
  }
});
