/** Runs the manual's `npx` command against a registry on loopback, whose package `deno` only prints its version. */
import { assert, assertEquals } from "@std/assert";
import { execFileSync } from "node:child_process";
import { globSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import { fileURLToPath } from "node:url";
import { runScript } from "../support/script.ts";

const root = fileURLToPath(new URL("../../", import.meta.url));
const commandsIn = (page) => readFileSync(root + page, "utf8").match(/npx (?:--\S+ )*deno@[\d.]+/g) ?? [];
const [command] = commandsIn("README.md");

function manifestOf(version) {
  return { name: "deno", version, bin: { deno: "deno.sh" } };
}

function tarballOf(version, cwd) {
  Deno.mkdirSync(`${cwd}/package`, { recursive: true });
  Deno.writeTextFileSync(`${cwd}/package/package.json`, JSON.stringify(manifestOf(version)));
  Deno.writeTextFileSync(`${cwd}/package/deno.sh`, `#!/bin/sh\necho ${version}\n`);
  return execFileSync("tar", ["-cz", "package"], { cwd });
}

Deno.test("every page runs Deno with the README's npx command", () => {
  const pages = globSync(["*.md", "docs/*.md"], { cwd: root });
  assertEquals(new Set(pages.flatMap(commandsIn)), new Set([command]));
});

Deno.test("npx finds Deno although its cache predates that version, and then waits for no registry", async () => {
  await using stack = new AsyncDisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.remove(path, { recursive: true }));
  let published = "1.0.0";
  let isDown = false;
  let refusals = 0;
  const registry = stack.use(createServer(({ url, headers }, response) => {
    if (isDown) {
      refusals++;
      return response.destroy();
    }
    if (url.endsWith(".tgz")) return response.end(tarballOf(published, cwd));
    const release = { ...manifestOf(published), dist: { tarball: `http://${headers.host}/deno-${published}.tgz` } };
    response.end(JSON.stringify({ name: "deno", versions: { [published]: release } }));
  }));
  await new Promise((resolve) => registry.listen(0, "127.0.0.1", resolve));
  const settings = [
    `registry=http://127.0.0.1:${registry.address().port}`,
    `cache='${cwd}/cache'`,
    `prefix='${cwd}'`,
    "loglevel=error",
    "audit=false",
    "update_notifier=false",
    "fetch_retry_mintimeout=1",
  ];
  Deno.mkdirSync(`${cwd}/lib`);
  const run = (line) => runScript(`${settings.map((setting) => `npm_config_${setting}`).join(" ")} ${line}`, cwd);

  assertEquals(await run(`npx --yes deno@${published}`), `${published}\n`);
  published = command.split("@")[1];
  assertEquals(await run(command), `${published}\n`);

  isDown = true;
  assertEquals(await run(command), `${published}\n`);
  assert(refusals <= 1, `npx made ${refusals} attempts, which by default take over a minute`);
});
