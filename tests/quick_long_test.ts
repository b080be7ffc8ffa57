/** Tests the commands that a developer types first, in a copy that links the stand-ins, so that it needs no JSR. */
import { assertMatch } from "@std/assert";
import { cpSync, mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import manifest from "../deno.json" with { type: "json" };
import standIns from "../without_jsr/deno.json" with { type: "json" };

Deno.test("a fresh clone runs its tests by the usual commands", async (t) => {
  using copy = mkdtempDisposableSync(join(tmpdir(), "balsa-clone-"));
  const filter = (path) => basename(path) !== ".git";
  cpSync(fileURLToPath(new URL("..", import.meta.url)), copy.path, { recursive: true, filter });
  const links = standIns.links.map((link) => `./without_jsr/${link}`);
  Deno.writeTextFileSync(join(copy.path, "deno.json"), JSON.stringify({ ...manifest, links }));

  const commands = {
    "deno test -A --filter arguments:": /^ok \| [1-9]\d* passed.* \d{4} filtered out/m,
    "deno test -A --no-check tests/raft/common/containers": /^ok \| [1-9]\d{0,2} passed/m,
    "npm test -- tests/raft/common/containers": /^ok \| [1-9]\d{0,2} passed/m,
  };
  for (const [line, summary] of Object.entries(commands)) {
    await t.step(line, async () => {
      const options = { args: ["-c", `${line} 2>&1`], cwd: copy.path, env: { NO_COLOR: "1" } };
      const { stdout } = await new Deno.Command("sh", options).output();
      assertMatch(new TextDecoder().decode(stdout), summary);
    });
  }
});
