/**
 * Deno caches the compiled code of a module for one set of V8 flags. A run with other flags replaces that code, so the
 * next ordinary run compiles everything again.
 */
import { assert, assertEquals } from "@std/assert";
import manifest from "../../deno.json" with { type: "json" };

Deno.test("loading: a task with V8 flags leaves the code cache alone", () => {
  const tuned = Object.entries(manifest.tasks).filter(([, { command }]) => command.includes("--v8-flags"));
  assert(tuned.some(([name]) => name === "node"));
  assertEquals(tuned.filter(([, { command }]) => !command.includes("--no-code-cache")).map(([name]) => name), []);
});
