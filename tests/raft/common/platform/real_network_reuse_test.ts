import { assertEquals } from "@std/assert";
import { realPlatform } from "../../../../mod.ts";

Deno.test("a port can be listened on again as soon as its listener is closed", async () => {
  const first = await realPlatform.network.listen("127.0.0.1:0", () => {});
  first.close();
  const second = await realPlatform.network.listen(first.address, () => {});
  second.close();
  assertEquals(second.address, first.address);
});
