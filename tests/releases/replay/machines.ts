/**
 * The internals that the seeded logs run on, from this code or from the checkout of a release.
 *
 * @module
 */
import { pathToFileURL } from "node:url";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { firstConfiguration } from "../../../kv/shards/config.ts";
import { changeTokens, giveUp, join, leave, move, rebalance } from "../../../kv/shards/config_changes.ts";
import { ShardGroupMachine } from "../../../kv/shards/machine/machine.ts";
import { CoordinatorMachine } from "../../../mapreduce/coordinator/coordinator.ts";
import { ObjectMachine } from "../../../raft/replicate/object_machine.ts";
import { encodePlain } from "../../../raft/replicate/state/codec.ts";
import { ReplicatedMap } from "../../../raft/replicate/state/replicated_map.ts";
import { Sessions } from "../../../raft/rsm/service/server/sessions.ts";
import { SpeculativeSessions } from "../../../raft/replicate/speculation/speculative_sessions.ts";

export const currentMachines = {
  ...{ Sessions, KvMachine, CoordinatorMachine },
  ...{ ShardGroupMachine, firstConfiguration, join, leave, move, rebalance, giveUp, changeTokens },
  ...{ SpeculativeSessions, ObjectMachine, ReplicatedMap, encodePlain },
};

export type Machines = typeof currentMachines;

/** What earlier releases export instead of a name. */
const formerNames: Readonly<Record<string, string>> = { SpeculativeSessions: "Sessions" };

async function* modulesIn(directory: string): AsyncGenerator<{ readonly path: string; readonly text: string }> {
  for await (const { name, isDirectory } of Deno.readDir(directory)) {
    const path = `${directory}/${name}`;
    if (isDirectory) yield* modulesIn(path);
    else if (name.endsWith(".ts")) yield { path, text: await Deno.readTextFile(path) };
  }
}

/** Imports the internals of a checkout. Files move between releases, so each name is found by its declaration. */
export async function machinesOf(checkout: string): Promise<Machines> {
  const folders = ["raft", "kv", "mapreduce"].map((folder) => Array.fromAsync(modulesIn(`${checkout}/${folder}`)));
  const modules = (await Promise.all(folders)).flat();
  const find = async (name: string): Promise<unknown> => {
    const found = modules.filter(({ text }) => new RegExp(`^export (?:class|function) ${name}\\b`, "m").test(text));
    const [only] = found;
    if (only !== undefined && found.length === 1) return (await import(pathToFileURL(only.path).href))[name];
    const former = formerNames[name];
    if (only === undefined && former !== undefined) return find(former);
    throw new Error(`Cannot import ${name}: ${found.length} files of ${checkout} declare it; expected one`);
  };
  const entries = await Promise.all(Object.keys(currentMachines).map(async (name) => [name, await find(name)]));
  return Object.fromEntries(entries);
}
