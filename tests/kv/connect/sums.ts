/**
 * Sixteen programs add to counters through `Deno.openKv` while leaders are killed; each addition must count exactly once:
 * `deno run -A tests/kv/connect/sums.ts [KILLS]`. One counter is raised by `sum`, one by compare-and-set.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { Door } from "./gateway.ts";

const programs = 16;

/** A program that uses only Deno's API. Adds until it is told to stop; prints the number of confirmed additions. */
const program = `
const [url, name] = Deno.args;
using kv = await Deno.openKv(url);
let isOver = false;
Deno.addSignalListener("SIGTERM", () => isOver = true);
const counts = { sums: 0, sets: 0, conflicts: 0, denied: 0, errors: [] };
for (let round = 0; !isOver; round++) {
  try {
    const sum = await kv.atomic().sum(["sums"], 1n).sum(["sums", name], 1n).commit();
    if (sum.ok) counts.sums++;
    const { value, versionstamp } = await kv.get(["sets"]);
    const next = { count: (value?.count ?? 0) + 1, by: name + "/" + round };
    const set = await kv.atomic().check({ key: ["sets"], versionstamp }).set(["sets"], next).commit();
    if (set.ok) counts.sets++;
    else {
      counts.conflicts++;
      // A failed check here means that a write was done and reported as not done.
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
  /** Confirmed additions of all programs. */
  readonly told: Counts;
  /** Values of the counters. */
  readonly found: { readonly sums: number; readonly sets: number };
}

/** Runs the programs while the leader is killed `kills` times. */
export async function countSums(kills: number): Promise<Sums> {
  await using door = await Door.open();
  const running = Array.from({ length: programs }, (_, at) => door.run(program, String(at)));
  const outputs = running.map((process) => process.output());
  for (let kill = 0; kill < kills; kill++) {
    await new Promise((resolve) => setTimeout(resolve, Math.random() * 1_000));
    await door.killLeader();
  }
  for (const process of running) process.kill("SIGTERM");
  const told = (await Promise.all(outputs)).map(({ stdout, stderr }): Counts => {
    const text = new TextDecoder().decode(stdout);
    if (text === "") throw new Error(new TextDecoder().decode(stderr));
    return JSON.parse(text);
  });
  const total = (name: "sums" | "sets" | "conflicts" | "denied"): number =>
    told.reduce((sum, counts) => sum + counts[name], 0);
  const look = await door.run(`
    using kv = await Deno.openKv(Deno.args[0]);
    const [sums, sets] = await kv.getMany([["sums"], ["sets"]]);
    console.log(JSON.stringify({ sums: Number(sums.value), sets: sets.value.count }));
  `).output();
  return {
    told: {
      ...{ sums: total("sums"), sets: total("sets"), conflicts: total("conflicts"), denied: total("denied") },
      errors: told.flatMap(({ errors }) => errors),
    },
    found: JSON.parse(new TextDecoder().decode(look.stdout)),
  };
}

if (import.meta.main) {
  const { told, found } = await countSums(Number(Deno.args[0] ?? 50));
  console.log({ told, found });
  assertEquals({ ...told, conflicts: 0 }, { ...found, conflicts: 0, denied: 0, errors: [] });
}
