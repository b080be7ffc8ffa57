/** Follows `docs/embed.md` in an empty project, with the edits, stops and damage that its prose describes. */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { build, stop } from "npm:esbuild@0.28.2";
import { forNode, oldest } from "../../tools/targets.ts";
import { freePorts } from "../support/free_ports.ts";
import { runScript } from "../support/script.ts";
import { Subprocess } from "../support/subprocess.ts";

const root = new URL("../../", import.meta.url);
const [nodePort, webPort] = freePorts(2);
const guide = readFileSync(new URL("docs/embed.md", root), "utf8")
  .replace("8000", `${webPort}`);
const blocks = guide.match(/(?<=```sh\n)[^`]+/g).map((block) => block.trim());
const [ship, serve, runTests, save, restore, ...untested] = blocks;
const [, afterDamage] = readFileSync(new URL("docs/recovery.md", root), "utf8").split("### The only copy is damaged");
const [salvage, recover] = afterDamage.replaceAll("DIR", "data/web").match(/(?<=```sh elsewhere\n)[^`]+/g);

function createProject(cwd) {
  writeFileSync(`${cwd}/deno.json`, JSON.stringify({ imports: { "@balsa/balsa": `${root}mod.ts` } }));
  for (const [, name, text] of guide.matchAll(/`([\w.]+)`:\n\n```js\n([^]*?)^```/gm)) {
    writeFileSync(`${cwd}/${name}`, text);
  }
}

/** Returns the path of the oldest supported Node or Bun. */
async function oldestOf(runtime) {
  const args = ["--yes", "--prefer-offline", `${runtime}@${oldest[runtime]}`, "-p", "process.execPath"];
  const { stdout } = await new Deno.Command("npx", { args, stderr: "inherit" }).output();
  return new TextDecoder().decode(stdout).trim();
}

async function visit() {
  const response = await fetch(`http://127.0.0.1:${webPort}`, { headers: { connection: "close" } });
  return await response.text();
}

/** Flips a bit of the log entry that contains `text`. */
function damage(directory, text) {
  const path = readdirSync(directory).map((name) => `${directory}/${name}`)
    .find((path) => readFileSync(path).includes(text));
  const bytes = readFileSync(path);
  bytes[bytes.indexOf(text)] ^= 1;
  writeFileSync(path, bytes);
}

Deno.test("the guide to a single embedded node", async (test) => {
  assertEquals(untested, []);
  using stack = new DisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => rmSync(path, { recursive: true }));
  createProject(cwd);
  const run = (script) => runScript(`export BALSA_SERVERS=127.0.0.1:${nodePort}\n${script}`, cwd);
  const withApp = async (use, awaited = "Listening on") => {
    await using app = new Subprocess([Deno.execPath(), ...serve.split(" ").slice(1)], { cwd });
    await app.prints(awaited);
    return await use(app);
  };

  await test.step("its command installs from a bundle, and keeps its notes in the home directory", async () => {
    await run(`export DENO_INSTALL_ROOT="$PWD/installed"\n${ship}`);
    const notes = (text) => run(`HOME="$PWD" installed/bin/notes ${text}`);
    assertEquals(await notes("milk"), "milk\n\n");
    assertEquals(await notes("tea"), "milk\ntea\n\n");
  });

  await build({
    ...forNode,
    entryPoints: [`${cwd}/notes.js`],
    alias: { "@balsa/balsa": "./mod.ts" },
    outfile: `${cwd}/notes.mjs`,
  }).finally(stop);
  for (const runtime of ["deno", "node", "bun"]) {
    await test.step(`twenty overlapping first runs of its command store twenty notes on ${runtime}`, async () => {
      const command = runtime === "deno" ? [`${cwd}/installed/bin/notes`] : [await oldestOf(runtime), "notes.mjs"];
      const notes = async (...args) => {
        await using app = new Subprocess([...command, ...args], { cwd, env: { HOME: `${cwd}/home/${runtime}` } });
        assertEquals(await app.exit(120_000), 0, app.printed);
        return app.printed.match(/^note \d+$/gm);
      };
      const texts = Array.from({ length: 20 }, (_, number) => `note ${number}`);
      await Promise.all(texts.map((text) => notes(text)));
      assertEquals((await notes()).sort(), texts.sort());
    });
  }

  await test.step("its command ends with an open mirror, watch, lease and election", async () => {
    const background = `await clerk.mirror({ prefix: "" });
      Array.fromAsync(clerk.follow("notes"));
      await clerk.lease({ ttlMs: 3_600_000 });
      await clerk.election("e", { leaseMs: 3_600_000 }).campaign("");
      clerk.election("e").run(() => {});
      clerk.election("e").lead(() => {});`;
    const program = readFileSync(`${cwd}/notes.js`, "utf8").replace("console.log", `${background}\nconsole.log`);
    writeFileSync(`${cwd}/background.js`, program.replace("homedir()", "Deno.cwd()"));
    await using app = new Subprocess([Deno.execPath(), "run", "-A", "background.js"], { cwd });
    assertEquals(await app.exit(60_000), 0, app.printed);
  });

  await test.step("its test passes", async () => {
    assertStringIncludes(await run(runTests), "1 passed");
  });

  await test.step("--watch runs an edit on the same data", () =>
    withApp(async (app) => {
      assertEquals(await visit(), "Visit 1");
      writeFileSync(`${cwd}/edited`, readFileSync(`${cwd}/visits.js`, "utf8").replace("Visit", "Guest"));
      Deno.renameSync(`${cwd}/edited`, `${cwd}/visits.js`);
      await app.until("the restart", () => /Listening on[^]*Listening on/.test(app.printed));
      assertEquals(await visit(), "Guest 2");
    }));

  await test.step("a module that is evaluated again keeps its node", async () => {
    const host = `let handler;
      Object.defineProperty(Deno, "serve", { value: (_options, latest) => handler = latest });
      await import("./main.js?1");
      await import("./main.js?2");
      console.log(await (await handler()).text());
      Deno.exit();`;
    writeFileSync(`${cwd}/host.js`, host);
    assertStringIncludes(await run("deno run -A host.js"), "Guest 3");
  });

  await test.step("a copy starts with a warning", async () => {
    Deno.renameSync(`${cwd}/data`, `${cwd}/original`);
    cpSync(`${cwd}/original`, `${cwd}/data`, { recursive: true });
    await withApp(async (app) => {
      assertEquals(await visit(), "Guest 4");
      await app.prints("separate");
    });
  });

  await test.step("the node gets a port, and a restore without one returns to the backup", async () => {
    const portless = readFileSync(`${cwd}/main.js`, "utf8");
    const withPort = portless.replace(/(listen: "none", )?backups:/, `listen: "127.0.0.1:${nodePort}", backups:`);
    writeFileSync(`${cwd}/main.js`, withPort);
    await withApp(async () => {
      await run(save);
      assertEquals(await visit(), "Guest 5");
    });
    await run(restore);
    writeFileSync(`${cwd}/main.js`, portless);
    assertEquals(await withApp(visit), "Guest 5");
    writeFileSync(`${cwd}/main.js`, withPort);
  });

  await test.step("a damaged byte costs only the writes from there on", async () => {
    await withApp(async () => {
      await run("balsa put key doomed");
      for (const count of [6, 7, 8]) assertEquals(await visit(), `Guest ${count}`);
    });
    damage(`${cwd}/data/web`, "doomed");
    await withApp((app) => assert(!app.printed.includes("Listening on")), "disk recover");
    const [preview, exportKeys] = salvage.split("\n");
    await assertRejects(() => run(preview), Error, "--accept-loss");
    await run(`set +e\n${exportKeys}\ntest $? = 1`);
    assertEquals(JSON.parse(readFileSync(`${cwd}/keys.jsonl`, "utf8")), { key: "visits", value: "5" });
    await run(recover);
    assertEquals(await withApp(visit), "Guest 6");
  });
});
