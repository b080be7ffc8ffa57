import { assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { expandHome } from "../../../shell/common/home.ts";

Deno.test("expandHome changes only a leading ~/", () => {
  using _home = stub(Deno.env, "get", () => "/ada");
  assertEquals(expandHome("~/keys.csv"), "/ada/keys.csv");
  for (const path of ["missing.csv", "~bob/keys.csv", "old/~/keys.csv"]) assertEquals(expandHome(path), path);
});
