/**
 * Builds the npm package, and installs and uses it on the newest Node, as `docs/install.md` says. Node is fetched by
 * tag, so a new version can fail this test without any change here. `installation_long_test.ts` covers the oldest Node,
 * Bun and the other ways to install.
 *
 * @module
 */
import { assertEquals, assertMatch } from "@std/assert";
import { dirname, join } from "node:path";
import manifest from "../../../package.json" with { type: "json" };
import { rootPath } from "../../../tools/targets.ts";
import { consecutivePorts, freePorts } from "../../support/free_ports.ts";
import { Subprocess } from "../../support/subprocess.ts";
import { assertNoComputedImport } from "./computed_imports.ts";
import { recipes } from "./install_recipes.ts";

/** Runs a shell command that must succeed, and returns its standard output. */
async function run(line: string, cwd: string, env: Record<string, string> = {}): Promise<string> {
  await using shell = new Subprocess(["sh", "-ec", line], { cwd, env: { NO_COLOR: "1", ...env } });
  assertEquals(await shell.exit(600_000), 0, `${line}\n${shell.printed}`);
  return shell.output.trim();
}

Deno.test("the npm package works on the newest Node", async (test) => {
  using stack = new DisposableStack();
  const remove = (path: string) => Deno.removeSync(path, { recursive: true });
  const folder = stack.adopt(Deno.makeTempDirSync({ prefix: "balsa-npm-" }), remove);
  const app = join(folder, "app");
  await run("mkdir balsa app && echo '{}' > app/package.json", folder);
  await run('deno task -q build:npm "$TARBALL"', rootPath, { TARBALL: join(folder, "balsa", "balsa.tgz") });

  // Into a folder of its own, because `npx` must not install one package twice at the same time.
  await run("npm install --no-audit --no-fund --prefix runtime node@latest", folder);
  const bin = join(folder, "runtime/node_modules/node/bin");
  const env = { PATH: `${bin}:${Deno.env.get("PATH")}`, XDG_CACHE_HOME: join(folder, "cache") };
  const inApp = (line: string) => run(line, app, { ...env, npm_config_audit: "false" });
  assertEquals(dirname(await inApp("node -p process.execPath")), Deno.realPathSync(bin));
  console.log(`The newest Node is ${await inApp("node --version")}`);
  await inApp(recipes.npmTarball);

  await test.step("every entry point loads, and the guide's program runs", async () => {
    const ports = freePorts(3);
    const imports = Object.keys(manifest.exports).map((path) => `import "@balsa/balsa${path.slice(1)}";\n`).join("");
    await Deno.writeTextFile(
      `${app}/store.mjs`,
      imports + recipes.program.replace(/:1700\d/g, () => `:${ports.pop()}`),
    );
    assertMatch(await inApp("node store.mjs"), /^blue-green$/m);
  });

  await test.step("on an older Node, the error names the required version", async () => {
    await run("npm install --no-audit --no-fund --prefix older node@24", folder);
    const printed = await inApp(`! ../older/node_modules/node/bin/node -e 'import("@balsa/balsa")' 2>&1`);
    assertMatch(printed, /Balsa needs Node 26\.0\.0 or later, Bun or Deno; this is Node 24\./);
  });

  await test.step("the client calls a node, and has the classes of the main module", async () => {
    await Deno.writeTextFile(
      `${app}/client.mjs`,
      `import { Clerk, ClerkError } from "@balsa/balsa/client";
      import * as balsa from "@balsa/balsa";
      const server = await balsa.KvServer.start({ listen: "127.0.0.1:${freePorts(1)[0]}", dataDir: "data/client" });
      const clerk = new Clerk([server.address]);
      await clerk.put("color", "blue");
      const error = await server.clerk().get("").catch((error) => error);
      console.log(await clerk.get("color"), clerk instanceof balsa.Clerk, error instanceof ClerkError);
      await clerk.close();
      await server.close();`,
    );
    assertMatch(await inApp("node client.mjs"), /^blue true true$/m);
  });

  await test.step("collections work with import and with require, and have types", async () => {
    const program = `async function main() {
        const server = await KvServer.inMemory();
        const users = collection(server.clerk(), "users", { unique: { email: ["email"] } });
        await users.insert({ id: "ada", email: "a" });
        const code = await users.insert({ email: "a" }).catch((error) => error.code);
        console.log((await users.getBy("email", "a"))?.id, code);
        await server.close();
        // @ts-expect-error: no index has this name
        return () => users.getBy("mail", "a");
      }
      main();`;
    const imports = 'import { KvServer } from "@balsa/balsa"; import { collection } from "@balsa/balsa/collections";';
    await Deno.writeTextFile(`${app}/users.mts`, imports + program);
    await Deno.writeTextFile(
      `${app}/users.cjs`,
      imports.replace(/import (.*?) from (".*?")/g, "const $1 = require($2)") + program,
    );
    assertMatch(await inApp("node users.mts"), /^ada taken$/m);
    assertMatch(await inApp("node --no-experimental-require-module users.cjs"), /^ada taken$/m);
    await inApp("deno check --no-config --node-modules-dir=manual users.mts");
  });

  await test.step("npx balsa opens a shell on three nodes", async () => {
    const start = `npx --no balsa start --port ${consecutivePorts(3)[0]}`;
    assertMatch(await inApp(`printf 'put color blue\\nget color\\n' | ${start}`), /^blue$/m);
  });

  await test.step("a node needs no other copy of the command, so a filled cache may be read-only", async () => {
    const copies = (): number => [...Deno.readDirSync(join(env.XDG_CACHE_HOME, "balsa"))].length;
    await inApp("node_modules/.bin/balsa get --help");
    assertMatch(await inApp("node_modules/.bin/balsa node --help"), /--data/);
    assertEquals(copies(), 1);
  });

  await test.step("no module has an import that a bundler warns of", () => {
    for (const folder of ["", "cjs"]) assertNoComputedImport(join(app, "node_modules/@balsa/balsa", folder));
  });
});
