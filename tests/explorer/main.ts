/**
 * `deno task sim:explore`: checks every state of small clusters; see `explore.ts`. Exits with code 1 unless each
 * scenario is safe, finishes, and reaches its situations.
 *
 * @module
 */
import { catalogue } from "../simulation/mutants/catalogue.ts";
import { isInCore, loadMutatedCore } from "../simulation/mutants/exploration.ts";
import { CommandLine, runProgram, UsageError } from "../support/command_line.ts";
import { cpuMsOf } from "../support/cpu_time.ts";
import { type Core, loadCore } from "./core_copy.ts";
import { explore } from "./explore.ts";
import { describeBounds, describeResult } from "./report.ts";
import { largerScenarioOf, type ScenarioName, scenarioNames, scenarioOf } from "./scenarios.ts";

const usage = `deno task sim:explore [SCENARIO] [--larger] [--terms N] [--max-index N] [--in-flight N]
                      [--mutant NAME] [--no-symmetry] [--max-states N]

  SCENARIO         ${scenarioNames.join(", ")}
                   (default: all)
  --larger         use the bounds of test:weekly
  --terms N        allow elections in N terms
  --max-index N    allow proposals and changes of voters up to index N
  --in-flight N    keep up to N messages in flight
  --mutant NAME    plant a bug in the core; sim:mutants --list has the names
  --no-symmetry    also visit the states that differ only in the names of the nodes
  --max-states N   give up after N states (default: 60000000, which take up to 4 GB)
`;

function scenariosNamed(name: string | undefined): readonly ScenarioName[] {
  if (name === undefined) return scenarioNames;
  const known = scenarioNames.find((one) => one === name);
  if (known === undefined) throw new UsageError(`Cannot explore ${name}: there is no such scenario`);
  return [known];
}

function coreWith(mutantName: string | undefined): Promise<Core> {
  if (mutantName === undefined) return loadCore();
  const mutant = catalogue.filter(isInCore).find(({ name }) => name === mutantName);
  if (mutant === undefined) throw new UsageError(`Cannot plant ${mutantName}: raft/core/ has no such mutant`);
  return loadMutatedCore(mutant);
}

async function main(): Promise<number> {
  const scenarioName = Deno.args[0]?.startsWith("-") ? undefined : Deno.args[0];
  const line = new CommandLine(Deno.args.slice(scenarioName === undefined ? 0 : 1), {
    options: ["terms", "max-index", "in-flight", "mutant", "max-states"],
    switches: ["larger", "no-symmetry"],
  });
  const options = { symmetry: !line.has("no-symmetry"), maxStates: line.integer("max-states", 1) };
  const core = await coreWith(line.string("mutant"));
  let exitCode = 0;
  for (const name of scenariosNamed(scenarioName)) {
    const given = line.has("larger") ? largerScenarioOf(name) : scenarioOf(name);
    const scenario = {
      ...given,
      terms: line.integer("terms", 1) ?? given.terms,
      maxIndex: line.integer("max-index", 1) ?? given.maxIndex,
      inFlight: line.integer("in-flight", 1) ?? given.inFlight,
    };
    console.log(`${name}: ${describeBounds(scenario)}`);
    const cpuMs = cpuMsOf(() => {
      const result = explore(core, scenario, options);
      console.log(describeResult(result));
      if (result.kind !== "safe") exitCode = 1;
    });
    console.log(`That took ${(cpuMs / 1000).toFixed(1)} s of CPU time.\n`);
  }
  return exitCode;
}

if (import.meta.main) await runProgram(usage, main);
