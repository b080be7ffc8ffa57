/**
 * A job with random faults. A third of its map and reduce calls crash the process, and another third stall for up to
 * ten seconds. The parameter calm=yes disables both faults.
 */
import type { JobContext, KeyValue } from "../../../mapreduce/mod.ts";

async function injectFault({ parameters }: JobContext): Promise<void> {
  if (parameters["calm"] === "yes") return;
  const chance = Math.random();
  if (chance < 0.33) Deno.exit(1);
  if (chance < 0.66) await new Promise((resolve) => setTimeout(resolve, 10_000 * Math.random()));
}

export async function map(filename: string, contents: string, context: JobContext): Promise<KeyValue[]> {
  await injectFault(context);
  return [
    { key: "a", value: filename },
    { key: "b", value: String(filename.length) },
    { key: "c", value: String(contents.length) },
    { key: "d", value: "xyzzy" },
  ];
}

export async function reduce(_key: string, values: Iterable<string>, context: JobContext): Promise<string> {
  const sorted = [...values].sort();
  await injectFault(context);
  return sorted.join(" ");
}
