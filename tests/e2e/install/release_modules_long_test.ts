/**
 * Builds the modules of a release, and imports both sets from a URL, as `docs/install.md` says.
 * `installation_long_test.ts` covers the other files of a release.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { join } from "node:path";
import { KvServer } from "../../../mod.ts";
import { readEntryPoints } from "../../../tools/npm.ts";
import { buildReleaseModules } from "../../../tools/release_modules.ts";
import { buildReleaseTypes } from "../../../tools/release_types.ts";
import { root } from "../../../tools/targets.ts";
import { freeAddress } from "../../support/free_ports.ts";
import { Subprocess } from "../../support/subprocess.ts";
import { assertNoComputedImport } from "./computed_imports.ts";
import { recipes, servedFrom } from "./install_recipes.ts";

/** Uses every module of a set together, and prints the results that depend on shared classes. */
function programFor(host: string, extension: string): string {
  const from = (name: string): string => `from "${host}/${name}.${extension}"`;
  return `import { Clerk, ClerkError, KvServer, RaftServer } ${from("mod")};
    import { unstorageDriver } ${from("adapters")};
    import { collection, typed } ${from("collections")};
    import { eventStream, HttpApi } ${from("http")};
    import * as kv ${from("kv")};
    import * as raft ${from("raft")};
    import { testMachine } ${from("testing")};

    await using server = await KvServer.start({ listen: "${freeAddress()}", dataDir: "data-${extension}" });
    await using clerk = new Clerk([server.address]);
    await clerk.put("color", "blue");
    await using api = new HttpApi([server.address], { requireTokens: false });
    const value = await (await api.fetch(new Request("http://localhost/v1/kv/color"))).text();
    const events = eventStream(clerk, { key: "color" }, new Request("http://localhost/")).body!;
    for await (const text of events.pipeThrough(new TextDecoderStream())) if (text.includes("blue")) break;
    await clerk.put("unstorage/size", "large");
    const error = await clerk.get("").catch((error: unknown) => error);
    const isShared = kv.ClerkError === ClerkError && raft.RaftServer === RaftServer && error instanceof kv.ClerkError;
    console.log(value, await unstorageDriver(clerk).getItem("size"), isShared, typeof testMachine);

    const users = collection(clerk, "users", { schema: typed<{ age: number }>(), unique: { age: ["age"] } });
    await users.insert({ id: "ada", age: 36 });
    const { total } = await (await api.fetch(new Request("http://localhost/v1/records/users"))).json();
    if (total !== 1) throw new Error("The API cannot read the collection");
    const refusal = await Promise.try(() => collection({} as Clerk, "users")).catch((error) => error);
    console.log((await users.getBy("age", 36))?.id, refusal instanceof ClerkError);

    // @ts-expect-error: the types are not empty
    const _wrong = () => clerk.put("a", 5);
    // @ts-expect-error: the index holds numbers
    const _wrongValue = () => users.getBy("age", "36");`;
}

Deno.test("the modules of a release work from a URL", async (test) => {
  const folder = await Deno.makeTempDir({ prefix: "balsa-modules-" });
  await using _removal = { [Symbol.asyncDispose]: () => Deno.remove(folder, { recursive: true }) };
  const release = join(folder, "release");
  await Deno.mkdir(release);
  await buildReleaseTypes(release, await buildReleaseModules(release));

  /** The size of each file that the last program has requested. */
  const requested = new Map<string, number>();
  await using files = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, async (request) => {
    const { pathname } = new URL(request.url);
    const text = await Deno.readTextFile(release + pathname).catch(() => null);
    requested.set(pathname, text?.length ?? 0);
    return new Response(text, { status: text === null ? 404 : 200, headers: { "content-type": "text/plain" } });
  });
  const host = `http://127.0.0.1:${files.addr.port}`;

  /** Writes the main program, runs a command that must succeed, and returns its standard output. */
  const run = async (line: string, program: string): Promise<string> => {
    requested.clear();
    await Deno.writeTextFile(join(folder, "main.ts"), program);
    const env = { NO_COLOR: "1", NO_PROXY: "127.0.0.1", DENO_DIR: join(folder, "cache") };
    await using shell = new Subprocess(["sh", "-ec", line], { cwd: folder, env });
    assertEquals(await shell.exit(300_000), 0, `${line}\n${shell.printed}`);
    return shell.output.trim();
  };

  await test.step("client.ts calls a node, and loads less than half of the code", async () => {
    await using server = await KvServer.start({ listen: freeAddress(), dataDir: `${folder}/node`, onEvent() {} });
    const program = `import { Clerk } from "${host}/client.ts";
      await using clerk = new Clerk(["${server.address}"]);
      await clerk.put("color", "blue");
      console.log(await clerk.get("color"));`;
    assertEquals(await run("deno run --allow-import --allow-net main.ts", program), "blue");
    const loaded = requested.values().reduce((sum, size) => sum + size, 0);
    assert(loaded < Deno.statSync(`${release}/mod.js`).size / 2, `${loaded} bytes in ${[...requested.keys()]}`);
  });

  await test.step("the documented import works with the documented permissions", async () => {
    const program = `${servedFrom(host, recipes.importFromUrl)}
      await using server = await KvServer.start({ listen: "${freeAddress()}", dataDir: "./data" });
      await using clerk = new Clerk([server.address]);
      await clerk.put("color", "green");
      console.log(await clerk.get("color"));`;
    assertMatch(await run(servedFrom(host, recipes.runWithPermissions), program), /^green$/m);
  });

  await test.step("no module has an import that a bundler warns of", () => assertNoComputedImport(release));

  await test.step("each file has a name that is published", async () => {
    const entryPoints = await readEntryPoints();
    const names = [...Deno.readDirSync(release)].map(({ name }) => name).filter((name) => name.endsWith(".js"));
    assertEquals(names.filter((name) => !name.startsWith("chunk-") && !(name.replace(/\..*/, "") in entryPoints)), []);
  });

  await test.step("mod.js is one file", async () => {
    const program = `import { KvServer } from "${host}/mod.js"; console.log(typeof KvServer.start);`;
    assertEquals(await run("deno run --reload --allow-import main.ts", program), "function");
    assertEquals([...requested.keys()], ["/mod.js"]);
  });

  await test.step("no other module loads the collections", async () => {
    const hasCollections = (path: string) => Deno.readTextFileSync(release + path).includes("@migrations/");
    const others = Object.keys(await readEntryPoints()).filter((name) => name !== "collections");
    const files = [...others.map((name) => `${name}.ts`), "mod.js"];
    await run("deno run --reload --allow-import main.ts", files.map((file) => `import "${host}/${file}";`).join(""));
    assertEquals([...requested.keys()].filter(hasCollections), []);
    assert(hasCollections("/collections.js"));
  });

  for (const extension of ["ts", "js"]) {
    await test.step(`the .${extension} set has types, and shares its classes`, async () => {
      const output = await run("deno run --check -A main.ts", programFor(host, extension));
      assertMatch(output, /^blue large true function\nada true$/m);
    });
  }

  await test.step("client.ts has the classes of mod.ts, and declares no value that it lacks", async () => {
    const program = `import * as client from "${host}/client.ts";
      import * as balsa from "${host}/mod.ts";
      const options: client.ClerkOptions = {};
      await using clerk: balsa.Clerk = new client.Clerk(["127.0.0.1:1"], options);
      console.log(clerk instanceof balsa.Clerk, client.ClerkError === balsa.ClerkError);
      // @ts-expect-error: only its type is exported
      client.Mirror;`;
    assertEquals(await run("deno run --check -A main.ts", program), "true true");
  });

  await test.step("the type checker refuses a mix of the sets", async () => {
    const program = `import { Clerk } from "${host}/client.ts";
      import { keyvStore } from "${host}/adapters.js";
      // @ts-expect-error: the adapter would not recognize this Clerk's errors
      keyvStore(new Clerk(["127.0.0.1:1"]));`;
    await run("deno check --allow-import main.ts", program);
  });

  await test.step("each module exports what its source does", async () => {
    const entryPoints = await readEntryPoints();
    const modules = Object.keys(entryPoints).flatMap((name) => [`${name}.ts`, `${name}.js`])
      .filter((file) => file !== "client.js");
    const program = modules.map((file) => `console.log(Object.keys(await import("${host}/${file}")).join());`);
    const expected: string[] = [];
    for (const file of modules) {
      const names = Object.keys(await import(new URL(entryPoints[file.slice(0, -3)] ?? "", root).href));
      const namespaces = file === "mod.js" ? ["adapters", "http", "kv", "raft", "testing"] : [];
      expected.push([...names, ...namespaces].sort().join());
    }
    assertEquals((await run("deno run -A main.ts", program.join("\n"))).split("\n"), expected);
  });
});
