/**
 * Tests the error message of a job that throws. It shows the stack frames of the job's code, and omits Balsa's frames.
 */
import { assertEquals } from "@std/assert";
import { errorText, JobError } from "../../mapreduce/errors.ts";

const own = new URL("../../mapreduce/", import.meta.url).href;

function withStack(...frames: string[]): Error {
  const error = new Error("no luck");
  error.stack = ["Error: no luck", ...frames.map((frame) => `    at ${frame}`)].join("\n");
  return error;
}

Deno.test("errors: a stack trace ends at the job's own code, even if the error was thrown inside the runtime", () => {
  const jobFrames = ["Object.openSync (ext:deno_fs/30_fs.js:1:1)", "map (https://example.org/job.ts:3:7)"];
  const balsaFrames = [
    `runMapTask (${own}map_task.ts:38:33)`,
    "async Promise.all (index 0)",
    `work (${own}worker.ts:1:1)`,
  ];
  assertEquals(errorText(withStack(...jobFrames, ...balsaFrames)), withStack(...jobFrames).stack);
});

Deno.test("errors: stack frames of a sample job are kept like those of a user's job", () => {
  const job = `map (${own}samples/grep.ts:12:50)`;
  assertEquals(errorText(withStack(job, `runMapTask (${own}map_task.ts:38:33)`)), withStack(job).stack);
});

Deno.test("errors: an error in Balsa's own code keeps its whole stack trace", () => {
  const error = withStack("Object.openSync (ext:deno_fs/30_fs.js:1:1)", `runMapTask (${own}map_task.ts:38:33)`);
  assertEquals(errorText(error), error.stack);
});

Deno.test("errors: JobErrors and thrown values that are not errors are shown unchanged", () => {
  assertEquals(errorText(new JobError("Cannot use what map returned")), "Cannot use what map returned");
  assertEquals(errorText("thrown text"), "thrown text");
});
