/** The drill on `Deno.serve` and Express, which the gate runs. `frameworks_long_test.ts` has the other recipes. */
import { install } from "../install.ts";
import { drill } from "./drill.ts";
import { denoServe, express } from "./recipes.ts";

Deno.test("drill: the recipes for Deno.serve and Express stop cleanly", async (test) => {
  using stack = new DisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  const node = await install(cwd, ["express", "express-rate-limit", "express-session"]);
  await test.step("Deno.serve", () => drill(cwd, denoServe()));
  await test.step("Express", () => drill(cwd, express([node])));
});
