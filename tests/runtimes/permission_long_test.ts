/** Node's permission model disables fsync, so no directory will do. */
import { assertEquals, assertMatch } from "@std/assert";
import { oldest } from "../../tools/targets.ts";
import { Subprocess } from "../support/subprocess.ts";
import { bundleSuites } from "./bundle_suites.ts";

Deno.test("Node: under --permission, a new and an existing store advise to run without it", async () => {
  using stack = new DisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  await Deno.writeTextFile(`${cwd}/package.json`, '{ "type": "module" }');
  await bundleSuites(["permission.ts"], cwd);
  const start = async (...flags: string[]): Promise<string> => {
    const node = ["npx", "--yes", "--prefer-offline", `node@${oldest.node}`];
    await using app = new Subprocess([...node, ...flags, "permission.js"], { cwd });
    assertEquals(await app.exit(), 0, app.printed);
    return app.output.trim();
  };
  const permissions = ["--permission", "--allow-fs-read=*", "--allow-fs-write=*", "--allow-child-process"];
  for (const store of ["new", "existing"]) {
    assertMatch(await start(...permissions), /disables fsync.* Run without --permission\.$/, store);
    assertEquals(await start(), "started", store);
  }
});
