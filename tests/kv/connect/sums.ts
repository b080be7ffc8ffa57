/**
 * Sixteen programs increment two counters through `Deno.openKv` while leaders are killed. Each increment must count
 * exactly once. One counter uses `sum`, and the other uses compare-and-set.
 *
 * Usage: `deno run -A tests/kv/connect/sums.ts [KILLS]`
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { Gateway } from "./gateway.ts";

const programs = 16;

/**
 * A program that uses only Deno's API. It increments until SIGTERM, then prints the number of acknowledged increments.
 */
const program = `
const [url, name] = Deno.args;
using kv = await Deno.openKv(url);
let isStopping = false;
Deno.addSignalListener("SIGTERM", () => isStopping = true);
const counts = { sums: 0, sets: 0, conflicts: 0, denied: 0, errors: [] };
for (let round = 0; !isStopping; round++) {
  try {
    const sum = await kv.atomic().sum(["sums"], 1n).sum(["sums", name], 1n).commit();
    if (sum.ok) counts.sums++;
    const { value, versionstamp } = await kv.get(["sets"]);
    const next = { count: (value?.count ?? 0) + 1, by: name + "/" + round };
    const set = await kv.atomic().check({ key: ["sets"], versionstamp }).set(["sets"], next).commit();
    if (set.ok) counts.sets++;
    else {
      counts.conflicts++;
      // If this program finds its own value here, the write was applied but reported as failed.
      if ((await kv.get(["sets"])).value.by === next.by) counts.denied++;
    }
  } catch (error) {
    counts.errors.push(String(error));
  }
  await new Promise((resolve) => setTimeout(resolve, 10));
}
console.log(JSON.stringify(counts));
`;

interface Counts {
  readonly sums: number;
  readonly sets: number;
  readonly conflicts: number;
  readonly denied: number;
  readonly errors: readonly string[];
}

/** The result of {@link countSums}. */
export interface Sums {
  /** The acknowledged increments, summed over all programs. */
  readonly acknowledged: Counts;
  /** Values of the counters. */
  readonly found: { readonly sums: number; readonly sets: number };
}

/** Runs the programs while the leader is killed `kills` times. */
export async function countSums(kills: number): Promise<Sums> {
  await using gateway = await Gateway.open();
  const running = Array.from({ length: programs }, (_, at) => gateway.run(program, String(at)));
  const outputs = running.map((process) => process.output());
  for (let kill = 0; kill < kills; kill++) {
    await new Promise((resolve) => setTimeout(resolve, Math.random() * 1_000));
    await gateway.killLeader();
  }
  for (const process of running) process.kill("SIGTERM");
  const acknowledged = (await Promise.all(outputs)).map(({ stdout, stderr }): Counts => {
    const text = new TextDecoder().decode(stdout);
    if (text === "") throw new Error(new TextDecoder().decode(stderr));
    return JSON.parse(text);
  });
  const total = (name: "sums" | "sets" | "conflicts" | "denied"): number =>
    acknowledged.reduce((sum, counts) => sum + counts[name], 0);
  const reading = await gateway.run(`
    using kv = await Deno.openKv(Deno.args[0]);
    const [sums, sets] = await kv.getMany([["sums"], ["sets"]]);
    console.log(JSON.stringify({ sums: Number(sums.value), sets: sets.value.count }));
  `).output();
  return {
    acknowledged: {
      sums: total("sums"),
      sets: total("sets"),
      conflicts: total("conflicts"),
      denied: total("denied"),
      errors: acknowledged.flatMap(({ errors }) => errors),
    },
    found: JSON.parse(new TextDecoder().decode(reading.stdout)),
  };
}

if (import.meta.main) {
  const { acknowledged, found } = await countSums(Number(Deno.args[0] ?? 50));
  console.log({ acknowledged, found });
  assertEquals({ ...acknowledged, conflicts: 0 }, { ...found, conflicts: 0, denied: 0, errors: [] });
}
