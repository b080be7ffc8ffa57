/**
 * Runs one trial, so that its load does not delay the bystander's event loop, and nothing of it outlives a failure.
 * The arguments are the trial's name, and its target as JSON.
 *
 * @module
 */
import { trials } from "./trials/mod.ts";

const [name, target = ""] = Deno.args;
const trial = trials.find((trial) => trial.name === name);
if (trial === undefined) throw new Error(`Cannot find the trial ${name}`);
console.log(await trial.run(JSON.parse(target)));
Deno.exit();
