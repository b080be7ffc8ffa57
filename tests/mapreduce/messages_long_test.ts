/**
 * Tests unusual strings in a job's error messages and counter names. They may fail the job, but workers and
 * coordinators must keep running.
 */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { countingJob, MapReduceCluster } from "./in_process_cluster.ts";

/** Runs a job whose `map` has this body until it fails; returns the job's message. */
async function failureOf(body: string): Promise<string> {
  await using cluster = await MapReduceCluster.open();
  await cluster.submit(
    `export function map(_name, _text, context) { ${body}; return []; } export const reduce = () => "";`,
  );
  await cluster.work("w1");
  const { jobs: [status] } = await cluster.client.status("j1");
  assertEquals(status?.phase, "failed");
  return status?.message ?? "";
}

Deno.test("an error message of 2,500 emoji fails the job, whether the emoji start at an odd or an even offset", async () => {
  for (const start of ["cannot parse: ", "cannot parse:  "]) {
    assertStringIncludes(await failureOf(`throw new Error("${start}" + "😀".repeat(2500))`), `${start}😀😀`);
  }
});

Deno.test("an error message with half a surrogate pair fails the job", async () => {
  assertStringIncludes(await failureOf(`throw new Error("cannot parse " + "😀"[0])`), "cannot parse \ufffd");
});

Deno.test("a counter named with half a surrogate pair fails the job", async () => {
  assertStringIncludes(await failureOf(`context.count("😀"[0])`), "half of a surrogate pair");
});

Deno.test("the report of a lost worker is accepted even if its message is too long and not valid Unicode", async () => {
  await using cluster = await MapReduceCluster.open();
  await cluster.submit(countingJob);
  await cluster.client.command({ kind: "claim", worker: "w1", job: null });
  await cluster.client.command({ kind: "gone", worker: "w1", message: `\ud83d ${"😀".repeat(5_000)}` });
  const { jobs: [status] } = await cluster.client.status("j1");
  assertStringIncludes(status?.problem ?? "", "by w1: \ufffd 😀😀");
});
