import { assertEquals, assertThrows } from "@std/assert";
import { Progress, TaskContext } from "../../mapreduce/context.ts";
import { JobError } from "../../mapreduce/errors.ts";
import { reduceChecked } from "../../mapreduce/tasks/reduce_task.ts";
import { eachValue } from "../../mapreduce/tasks/run_file.ts";

type Reader = (values: IteratorObject<string>) => unknown;

function reduceWith(read: Reader): unknown {
  const reduce = (_: string, values: Iterable<string>) => String(read(values as IteratorObject<string>));
  const values = eachValue({ key: "x", values: ["a", "b"], times: [1, 1] });
  return reduceChecked(reduce, "x", values, new TaskContext({}, new Progress()));
}

Deno.test("reduce: one pass over the values may take any form", () => {
  const readers: readonly (readonly [Reader, result: string])[] = [
    [(values) => [...values], "a,b"],
    [(values) => [values.next().value, ...values], "a,b"],
    [(values) => values.drop(1).toArray(), "b"],
    [([first]) => first, "a"],
    [(values) => [1, 2, 3, 4].map(() => values.next().done), "false,false,true,true"],
  ];
  for (const [read, result] of readers) assertEquals(reduceWith(read), result, String(read));
});

Deno.test("reduce: a second pass over the values throws", () => {
  const readers: readonly Reader[] = [
    (values) => [...values, ...values],
    (values) => [values.toArray(), values.toArray()],
    (values) => [[...values], values.reduce((all, value) => all + value, "")],
    (values) => [values.find(Boolean), ...values],
    (values) => [values.take(1).toArray(), values.next()],
  ];
  for (const read of readers) assertThrows(() => reduceWith(read), JobError, '"x" a second time', String(read));
});
