/** The plans that no program's query has, but another client may send. */
import { assertEquals } from "@std/assert";
import { specOf } from "../../../../kv/state/collections/index_keys.ts";
import { everything, PreparedPlan } from "../../../../kv/state/query/plan.ts";

Deno.test("plan: prefixes select only their own combinations of values", () => {
  const index = specOf({ fields: ["team", "tags[]"], unique: false });
  const plan = new PreparedPlan({ ...everything, index, prefixes: ["sa#sx#", "sb#sy#"] });
  const docs = [{ team: "a", tags: ["y", "x"] }, { team: "a", tags: ["y"] }, { team: "b", tags: ["y"] }];
  assertEquals(docs.map((doc) => plan.positionOf("1", doc)), ["1", null, "1"]);
});
