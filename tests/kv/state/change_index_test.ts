import { assertEquals } from "@std/assert";
import { ChangeIndex } from "../../../kv/state/change_index.ts";

Deno.test("ChangeIndex: finds the keys that have replaced removed ones, also after it has sorted them", () => {
  const index = new ChangeIndex([..."bcdefghijk"]);
  const find = (key: string): number[] => index.find({ isPrefix: false, key }, 0);
  for (let searches = 0; searches < 20; searches++) assertEquals(find("j"), [8]);
  index.truncate(8);
  index.keys.push("z", "a");
  assertEquals(["a", "j", "z"].map(find), [[9], [], [8]]);
});
