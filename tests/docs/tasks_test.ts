/** `deno task` is the reference of the tasks. */
import { assertEquals } from "@std/assert";
import manifest from "../../deno.json" with { type: "json" };

Deno.test("every task has a description", () => {
  const undescribed = Object.entries(manifest.tasks).filter(([, task]) => !task.description);
  assertEquals(undescribed.map(([name]) => name), [], 'write these tasks as { "description", "command" }');
});
