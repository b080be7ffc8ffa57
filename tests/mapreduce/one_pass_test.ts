import { assertEquals } from "@std/assert";
import { Progress, TaskContext } from "../../mapreduce/context.ts";
import { reduceChecked } from "../../mapreduce/tasks/reduce_task.ts";
import { eachValue } from "../../mapreduce/tasks/run_file.ts";
import { captureWarnings } from "../support/warnings.ts";

const readers: readonly (readonly [(values: IteratorObject<string>) => unknown, result: string, warns: boolean])[] = [
  [(values) => [...values], "a,b", false],
  [(values) => [values.next().value, ...values], "a,b", false],
  [(values) => values.drop(1).toArray(), "b", false],
  [([first]) => first, "a", false],
  [(values) => [...values, ...values, ...values], "a,b", true],
  [(values) => [values.toArray().length, values.toArray().length], "2,0", true],
  [(values) => [values.find(Boolean), ...values], "a", true],
];

Deno.test("reduce: a second pass over the values warns once for each task, and counts each key", () => {
  for (const [read, result, warns] of readers) {
    using warnings = captureWarnings();
    const context = new TaskContext({}, new Progress());
    const reduce = (_: string, values: Iterable<string>) => String(read(values as IteratorObject<string>));
    for (const key of ["x", "y"]) {
      assertEquals(reduceChecked(reduce, key, eachValue({ key, values: ["a", "b"], times: [1, 1] }), context), result);
    }
    assertEquals(
      [warnings.lines.length, context.counters.map(([, sum]) => sum)],
      warns ? [1, [2]] : [0, []],
      String(read),
    );
  }
});
