import { assertEquals } from "@std/assert";
import { Clerk, ShardClerk } from "../../../../kv/mod.ts";

function methodsOf(prototype: object | null): string[] {
  if (prototype === null) return [];
  return [...Object.getOwnPropertyNames(prototype), ...methodsOf(Object.getPrototypeOf(prototype))];
}

Deno.test("the guide lists exactly the methods of Clerk that ShardClerk lacks", async () => {
  const guide = await Deno.readTextFile(new URL("../../../../docs/shards.md", import.meta.url));
  const table = guide.slice(guide.indexOf("| Not available")).split("\n\n")[0] ?? "";
  const listed = [...table.matchAll(/^\|[^|]*/gm)].flatMap(([cell]) =>
    [...cell.matchAll(/`(\w+)\(\)`/g)].map(([, name]) => name)
  );
  const internal = ["putOpenKvEntries"];
  const sharded = [...methodsOf(ShardClerk.prototype), ...internal];
  assertEquals(listed.sort(), methodsOf(Clerk.prototype).filter((name) => !sharded.includes(name)).sort());
});
