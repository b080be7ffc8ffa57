/**
 * Tests each common way to install Balsa, in an empty directory outside the checkout. After each installation, the
 * README's first example must run, and a call with a type error must fail to compile.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import { KvServer } from "../../../mod.ts";
import manifest from "../../../package.json" with { type: "json" };
import { buildRelease } from "../../../tools/release.ts";
import { oldest } from "../../../tools/targets.ts";
import { avoidingDefaultPort } from "../../support/default_port.ts";
import { nodeFlags } from "../../../shell/process/node_settings.ts";
import { freePorts } from "../../support/free_ports.ts";
import { pathWithNpm12 } from "../../support/npm.ts";
import { blocksOf } from "../../docs/guide_blocks.ts";
import { commandFromClone, recipes, servedFrom } from "./install_recipes.ts";
import { serveJsr } from "./jsr.ts";

const root = new URL("../../../", import.meta.url);
const readme = await Deno.readTextFile(new URL("README.md", root));
const example = avoidingDefaultPort(/```ts\n([\s\S]*?)```/.exec(readme)?.[1] ?? "");
const exampleOutput = /^\[ "Ada", "Grace" \]$/m;
const [addToDeno = "", addToNode = ""] = blocksOf(readme).filter(({ isElsewhere }) => isElsewhere).map(({ text }) =>
  text
);
const wrongCall = (from: string): string =>
  `import { Clerk } from "${from}";\nawait new Clerk(["127.0.0.1:1"]).put("a", 5);`;

/** A command prefix that makes the npm package's `balsa` launcher use a temporary cache instead of the user's. */
const ownCache = 'XDG_CACHE_HOME="$PWD/cache"';

/** An empty temporary directory in which to run commands. Its path contains a space. */
class Folder implements AsyncDisposable {
  readonly path: string;
  readonly #env: Record<string, string>;

  private constructor(path: string, env: Record<string, string>) {
    this.path = path;
    // The npm cache is large, so the machine's cache is reused.
    this.#env = { NO_COLOR: "1", npm_config_audit: "false", DENO_INSTALL_ROOT: path, ...env };
  }

  static async create(env: Record<string, string> = {}): Promise<Folder> {
    return new Folder(await Deno.realPath(await Deno.makeTempDir({ prefix: "balsa install-" })), env);
  }

  async write(name: string, text: string): Promise<void> {
    const file = `${this.path}/${name}`;
    await Deno.mkdir(file.slice(0, file.lastIndexOf("/")), { recursive: true });
    await Deno.writeTextFile(file, text);
  }

  /** Clones the repository into the subfolder `balsa`. */
  async clone(): Promise<void> {
    await this.do(`git clone --quiet --depth 1 '${root.href}' balsa`);
  }

  /** Runs a shell command, and returns its exit code and its combined output. */
  async run(line: string, input = ""): Promise<{ code: number; text: string }> {
    const command = new Deno.Command("sh", {
      args: ["-c", line],
      cwd: this.path,
      env: this.#env,
      stdin: "piped",
      stdout: "piped",
      stderr: "piped",
    }).spawn();
    const writer = command.stdin.getWriter();
    await writer.write(new TextEncoder().encode(input)).catch(() => {});
    await writer.close().catch(() => {});
    const { code, stdout, stderr } = await command.output();
    return { code, text: new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr) };
  }

  /** Runs a shell command and asserts that it succeeds. */
  async do(line: string, input = ""): Promise<string> {
    const { code, text } = await this.run(line, input);
    assertEquals(code, 0, `${line}\n${text}`);
    return text;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Deno.remove(this.path, { recursive: true });
  }
}

/** Returns the README's example, with `from` as the main module. */
function exampleFrom(from: string): string {
  const collections = from.startsWith("http") ? from.replace(/mod(?=\.[jt]s$)/, "collections") : `${from}/collections`;
  return example.replace('"@balsa/balsa/collections"', `"${collections}"`).replace('"@balsa/balsa"', `"${from}"`);
}

/** Asserts that the README's example runs when it imports from `from`, and that type declarations are available. */
async function assertWorks(folder: Folder, from = "@balsa/balsa", program = "app/main.ts"): Promise<void> {
  const directory = program.slice(0, program.lastIndexOf("/"));
  await folder.write(program, exampleFrom(from));
  assertMatch(await folder.do(`cd ${directory} && deno run -A main.ts`), exampleOutput);
  await folder.write(`${directory}/wrong.ts`, wrongCall(from));
  const { code, text } = await folder.run(`cd ${directory} && deno check --allow-import wrong.ts`);
  assert(code !== 0 && text.includes("TS2345"), text);
}

/** Asserts that a live query of the package in `directory` follows three nodes through the loss of their leader. */
async function assertLiveOnNode(folder: Folder, directory: string): Promise<void> {
  const peers = Object.fromEntries(freePorts(3).map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]));
  await folder.write(
    `${directory}/live.mjs`,
    `import { Clerk, KvServer } from "@balsa/balsa";
    import { collection } from "@balsa/balsa/collections";
    const peers = ${JSON.stringify(peers)};
    const start = (id) => KvServer.start({ id, listen: peers[id], peers, dataDir: "data/live/" + id, onEvent() {} });
    const servers = await Promise.all(Object.keys(peers).map(start));
    const tasks = collection(new Clerk(Object.values(peers)), "tasks", { indexes: { byTitle: ["title"] } });
    await tasks.insertMany([{ title: "b", isOpen: true }, { title: "c", isOpen: false }]);
    for await (const { records } of tasks.live({ index: "byTitle", where: { isOpen: true } })) {
      console.log(records.map(({ title }) => title).join());
      if (records.length > 1) process.exit();
      await servers.find((server) => server.status().role === "leader").close();
      await tasks.insert({ title: "a", isOpen: true });
    }`,
  );
  assertEquals(await folder.do(`cd ${directory} && node live.mjs`), "b\na,b\n");
}

/** Asserts that running `command` with the argument `start` opens a working shell on three nodes. */
async function assertCommandWorks(folder: Folder, command: string): Promise<void> {
  const [port] = freePorts(3);
  const text = await folder.do(`${command} start --port ${port}`, "put color blue\nget color\n");
  assertMatch(text, /^blue$/m);
}

/** Checks the command and the types of the package that is installed in the folder `npm`. */
async function checkNpmPackage(test: Deno.TestContext, folder: Folder): Promise<void> {
  const balsa = `${ownCache} npm/node_modules/.bin/balsa`;
  /** Returns a command prefix that limits the `PATH` to the given real programs and stand-in scripts. */
  const onlyWith = async (name: string, real: string, scripts: Record<string, string>): Promise<string> => {
    await folder.do(`mkdir ${name} && for one in ${real}; do ln -s "$(command -v $one)" ${name}; done`);
    for (const [program, line] of Object.entries(scripts)) {
      await Deno.writeTextFile(`${folder.path}/${name}/${program}`, `#!/bin/sh\n${line}\n`, { mode: 0o755 });
    }
    return `PATH="$PWD/${name}"`;
  };

  await test.step("npx balsa runs the command, whatever the project's deno.json says", async () => {
    await folder.write("npm/deno.json", "not JSON");
    await assertCommandWorks(folder, `cd npm && ${ownCache} npx --no balsa`);
    assertEquals((await folder.run(`${balsa} no-such-command`)).code, 2);
  });

  await test.step("SIGTERM to the launcher stops the node", async () => {
    const address = `127.0.0.1:${freePorts(1)[0]}`;
    const text = await folder.do(`
      ${balsa} node --id n1 --listen ${address} --peers n1=${address} --data signal > node.log 2>&1 &
      ${balsa} put color blue --servers ${address} --timeout 60s
      ${balsa} get color --servers ${address} --timeout 60s
      kill $!; wait $!
      ${balsa} get color --servers ${address} --timeout 500ms || echo stopped`);
    assertMatch(text, /^blue$[^]*^stopped$/m);
    assertMatch(await folder.do(`${balsa} get color --data signal`), /^blue$/m);
  });

  await test.step("the launcher tunes a node as balsa start does, and keeps the user's settings", async () => {
    const deno = '[ "$1" = eval ] && echo "2.9.11 $0" || echo "--v8-flags=$DENO_V8_FLAGS;$DENO_TOKIO_EVENT_INTERVAL"';
    const path = await onlyWith("tuning", "node", { deno });
    const tuningOf = async (command: string, variables = ""): Promise<string> =>
      (await folder.do(`unset DENO_V8_FLAGS DENO_TOKIO_EVENT_INTERVAL; ${variables} ${path} ${balsa} ${command}`))
        .trim();
    assertEquals(await tuningOf("node"), `${nodeFlags()[0]};1`);
    assertEquals(await tuningOf("shards node"), `${nodeFlags()[0]};1`);
    assertEquals(
      await tuningOf("node", "DENO_V8_FLAGS=--own DENO_TOKIO_EVENT_INTERVAL=9"),
      `${nodeFlags()[0]},--own;9`,
    );
    assertEquals(await tuningOf("get node"), "--v8-flags=;");
  });

  await test.step("the launcher fetches Deno if the installed one is too old", async () => {
    const path = await onlyWith("old", "node npx sh", { deno: "echo 2.1.4 /bin/false" });
    assertMatch(await folder.do(`${path} ${balsa} --version`), /\d+\.\d+\.\d+$/m);
  });

  await test.step("the launcher says what to do if it cannot fetch Deno", async () => {
    const path = await onlyWith("offline", "node", { npx: "echo no network >&2; exit 1" });
    const { code, text } = await folder.run(`${path} ${balsa} --version`);
    assertEquals(code, 1);
    assertMatch(text, /Cannot run balsa.*\nno network\nInstall Deno/);
  });

  await test.step("tsc finds the types with CommonJS resolution and an old target", async () => {
    await folder.write(
      "npm/old.ts",
      `export * as kv from "@balsa/balsa/kv";\nexport * as http from "@balsa/balsa/http";\n${
        wrongCall("@balsa/balsa").replace("await", "")
      }`,
    );
    const tsc = "deno run -A --no-config npm:typescript@5.9.3/tsc --noEmit --strict --module commonjs --target es2020";
    const { text } = await folder.run(`${tsc} npm/old.ts`);
    assertEquals(text.match(/TS\d+/g), ["TS2345"], text);
  });

  await test.step("the package has the HTTP API", async () => {
    await folder.write(
      "npm/api.mjs",
      `import { HttpApi } from "@balsa/balsa/http";
      console.log((await new HttpApi(["127.0.0.1:1"]).fetch(new Request("http://localhost/openapi.json"))).status);`,
    );
    assertMatch(await folder.do("deno run -A --no-config --node-modules-dir=manual npm/api.mjs"), /^200$/m);
  });

  await test.step("npm pack takes the whole package, but no other scripts in the folder", async () => {
    const inPackage = "cd npm/node_modules/@balsa/balsa";
    const files = (await folder.do(`${inPackage} && find * -type f`)).trim().split("\n");
    const listing = await folder.do(`${inPackage} && touch balsa.js && npm pack --dry-run --json 2>/dev/null`);
    assertEquals(new Set(listing.match(/(?<="path": ")[^"]+/g)), new Set(files));
  });
}

Deno.test("installation: deno add and deno install --global work with the JSR package", async () => {
  await using registry = await serveJsr();
  const cache = await Deno.makeTempDir({ prefix: "balsa-cache-" });
  await using folder = await Folder.create({ JSR_URL: `http://127.0.0.1:${registry.addr.port}/`, DENO_DIR: cache });
  try {
    await folder.do("mkdir app && cd app && echo '{}' > deno.json && deno add jsr:@balsa/balsa");
    await assertWorks(folder);
    await folder.write(
      "app/testing.ts",
      'import { testMachine } from "@balsa/balsa/testing"; console.log(typeof testMachine);',
    );
    assertMatch(await folder.do("cd app && deno run testing.ts"), /^function$/m);
    await folder.do("deno install --global --root . -A --name balsa jsr:@balsa/balsa/shell");
    await assertCommandWorks(folder, "bin/balsa");
  } finally {
    await Deno.remove(cache, { recursive: true });
  }
});

Deno.test("installation: the README links a clone as the guide does", () => {
  assertEquals(addToDeno.trimEnd(), recipes.links);
});

for (const name of ["importMap", "links"] as const) {
  Deno.test(`installation: a project imports a clone without warnings: ${name}`, async () => {
    await using folder = await Folder.create();
    await folder.clone();
    await folder.write("app/deno.json", recipes[name]);
    await folder.write("app/adapters.ts", 'import "@balsa/balsa/adapters"; import "@balsa/balsa/collections";');
    assertEquals(await folder.do("cd app && deno run adapters.ts"), "");
    await assertWorks(folder);
  });
}

Deno.test("installation: the command installs from a clone, with tab completion", async () => {
  await using folder = await Folder.create();
  await folder.clone();
  await folder.do(`cd balsa && ${commandFromClone}`);
  await assertCommandWorks(folder, "bin/balsa");
  await folder.do(`PATH="$PWD/bin:$PATH" bash -ec '${recipes.completions}; complete -p balsa'`);
});

Deno.test("installation: a checkout works as a member of a workspace", async () => {
  await using folder = await Folder.create();
  await folder.clone();
  await folder.write("deno.json", JSON.stringify({ workspace: ["./balsa", "./app"] }));
  await folder.write("app/deno.json", "{}");
  await assertWorks(folder);
});

Deno.test("installation: npm 12 installs from the git repository", async () => {
  await using folder = await Folder.create();
  await folder.write("app/package.json", "{}");
  const repository = `'${root.href.replace(/\/$/, "")}'`;
  const recipe = recipes.npmGit.replace("https://example.com/balsa.git", repository);
  await folder.do(`set -e; cd app; PATH='${pathWithNpm12()}'; ${recipe}; test "$(npm config get allow-git)" = root`);
  await assertWorks(folder);
  await assertLiveOnNode(folder, "app");
  await assertCommandWorks(folder, `cd app && ${ownCache} npx --no balsa`);
});

Deno.test("installation: a release is not built over a folder with other files", async () => {
  await using folder = await Folder.create();
  await folder.write("notes.md", "keep");
  await assertRejects(() => buildRelease(folder.path), Error, "it contains notes.md");
  assertEquals(await Deno.readTextFile(`${folder.path}/notes.md`), "keep");
});

Deno.test("installation: each artifact of a release can be installed and used", async (test) => {
  await using folder = await Folder.create();
  const release = `${folder.path}/release`;
  await buildRelease(release);
  let requests: string[] = [];
  // Deno caches modules by URL, and an earlier run may have had the same port.
  const prefix = `/${crypto.randomUUID()}`;
  const [port = 0] = freePorts(1);
  await using _server = Deno.serve({ hostname: "127.0.0.1", port, onListen: () => {} }, async (request) => {
    const pathname = new URL(request.url).pathname.slice(prefix.length);
    requests.push(pathname);
    const text = await Deno.readTextFile(release + pathname).catch(() => null);
    const type = pathname.endsWith(".js") ? "text/javascript" : "application/typescript";
    return new Response(text, { status: text === null ? 404 : 200, headers: { "content-type": type } });
  });
  const host = `http://127.0.0.1:${port}${prefix}`;

  await test.step("mod.js from a URL loads in one request, and collections.js in one more, and it has types", async () => {
    await folder.write("counter.ts", exampleFrom(`${host}/mod.js`));
    assertMatch(await folder.do("deno run -A counter.ts"), exampleOutput);
    assertEquals(requests.toSorted(), ["/collections.js", "/mod.js"]);
    await assertWorks(folder, `${host}/mod.js`, "url/main.ts");
    assert(requests.length <= 6, requests.join(" "));
  });

  await test.step("the documented import works with the documented permissions", async () => {
    const program = exampleFrom(`${host}/mod.ts`).replace(/^import .*/, servedFrom(host, recipes.importFromUrl));
    await folder.write("limited/main.ts", program);
    const text = await folder.do(`cd limited && ${servedFrom(host, recipes.runWithPermissions)}`);
    assertMatch(text, exampleOutput);
  });

  await test.step("testing.js and mod.js share the same classes", async () => {
    await folder.write(
      "url/map.ts",
      `import { testMachine } from "${host}/testing.js";
      import { ReplicatedMap } from "${host}/mod.js";
      await testMachine({
        machine: {
          state: () => ({ all: new ReplicatedMap<number, number>() }),
          commands: { add: ({ all }, number: number) => void all.set(number, 1) },
        },
        command: (random) => ["add", random.integer(9)],
        invariant: ({ all }) => all.size < 10,
        seeds: 1,
      });
      console.log("tested");`,
    );
    assertMatch(await folder.do("deno check --allow-import url/map.ts && deno run -A url/map.ts"), /^tested$/m);
  });

  await test.step("balsa.js from a URL installs as a command", async () => {
    requests = [];
    await folder.do(servedFrom(host, recipes.commandFromUrl));
    await assertCommandWorks(folder, "bin/balsa");
    assertEquals(new Set(requests), new Set(["/balsa.js"]));
  });

  await test.step("balsa.tgz is an npm package", async () => {
    await folder.write("npm/package.json", "{}");
    await folder.do("cd npm && npm install --no-audit --no-fund ../release/balsa.tgz");
    await assertWorks(folder, "@balsa/balsa", "npm/main.ts");
  });

  await checkNpmPackage(test, folder);

  await test.step("the documented command would publish balsa.tgz, which has no entries for folders", async () => {
    const [publish] = /npm publish [^`]+/.exec(await Deno.readTextFile(new URL("CONTRIBUTING.md", root))) ?? [];
    assertMatch(await folder.do(`${publish} --dry-run --offline --git=false --registry=${host}`), /public access/);
    assertEquals((await folder.do("tar -tzf release/balsa.tgz")).match(/.*\/$/gm), null);
  });

  await test.step("each bundle has the licence, and the notices of its packages", async () => {
    const parser = ["Cliffy", "Deno's standard library", "commander", "fastest-levenshtein"];
    const bundles = {
      "release/mod.js": [],
      "release/balsa.js": parser,
      "npm/node_modules/@balsa/balsa/bin/command.js": parser,
      "release/site/docs/guide.js": ["minisearch"],
      "release/site/docs/playground/playground.js": [],
    };
    for (const [file, packages] of Object.entries(bundles)) {
      const text = await Deno.readTextFile(`${folder.path}/${file}`);
      const notices = ["Permission is hereby granted", ...packages.map((name) => `${name}: Copyright`)];
      assertEquals(notices.filter((notice) => !text.includes(notice)), [], file);
    }
  });

  await test.step("the release includes the site", async () => {
    assertMatch(await Deno.readTextFile(`${release}/site/index.html`), /<h1 id="balsa">Balsa/);
  });
});

Deno.test("installation: the package that a clone builds works on Node and Bun", async (test) => {
  await using folder = await Folder.create();
  await folder.clone();
  assert(addToNode.includes(recipes.buildPackage.replace("deno", "")), "the README builds as the guide does");
  await folder.write("app/package.json", "{}");
  await folder.do(`set -e; cd app; ${addToNode}`);

  await test.step("the README's example, and a live query on three nodes", async () => {
    await folder.write("app/hello.mts", example);
    assertMatch(await folder.do("cd app && node hello.mts"), /^\[ 'Ada', 'Grace' \]$/m);
    await assertLiveOnNode(folder, "app");
  });

  for (const [runtime, recipe] of [["node", recipes.npmTarball], ["bun", recipes.bunTarball]] as const) {
    await test.step(recipe, async () => {
      const ports = freePorts(3);
      const imports = Object.keys(manifest.exports).map((path) => `import "@balsa/balsa${path.slice(1)}";\n`).join("");
      await folder.write(`${runtime}/package.json`, "{}");
      await folder.write(
        `${runtime}/store.mjs`,
        imports + recipes.program.replace(/:1700\d/g, () => `:${ports.pop()}`),
      );
      const withRuntime = `npx --yes --prefer-offline --package=${runtime}@${oldest[runtime]} --call`;
      assertMatch(
        await folder.do(`cd ${runtime} && ${withRuntime} '${recipe} && ${runtime} store.mjs'`),
        /^blue-green$/m,
      );
    });
  }

  await test.step("the global command starts without Deno on the PATH", async () => {
    await folder.do('mkdir bin && for one in node npm npx sh; do ln -s "$(command -v $one)" bin; done');
    const withoutDeno = `export PATH="$PWD/bin" ${ownCache}`;
    await folder.do(`${withoutDeno} npm_config_prefix="$PWD" && cd node && ${recipes.commandFromNpm}`);
    await assertCommandWorks(folder, `${withoutDeno} && balsa`);
  });

  await checkPipes(test, folder);
});

/** Node replaces the launcher's process with Deno, which inherits the state of its pipes. */
async function checkPipes(test: Deno.TestContext, folder: Folder): Promise<void> {
  const listen = `127.0.0.1:${freePorts(1)[0]}`;
  const dataDir = `${folder.path}/data`;
  await using _server = await KvServer.start({ id: "n1", listen, peers: { n1: listen }, dataDir, onEvent() {} });

  const version = "26";
  await test.step(`on Node ${version}, the command loses nothing in full or empty pipes`, async () => {
    const entries = Array.from({ length: 500 }, (_, at) => ({ key: `k${100 + at}`, value: version.repeat(1000) }));
    await folder.write("node/keys", entries.map((entry) => `${JSON.stringify(entry)}\n`).join(""));
    // Tiny blocks keep the pipe before `slowly` full, and the one after it empty.
    await folder.write(
      "node/pipes.sh",
      `node=$(npx --yes --package=node@${version} -- node -p process.execPath)
        export PATH="$(dirname "$node"):$PATH" ${ownCache}
        [[ $(node -p 'process.version + " " + typeof process.execve') == v${version}.*function ]]
        slowly() { dd bs=16 2>/dev/null; }
        balsa=node_modules/.bin/balsa
        cat keys | $balsa import
        $balsa export | slowly | cmp - keys
        npx --no balsa snapshot save - | slowly | $balsa snapshot export - | slowly | cmp - keys
        slowly < keys | $balsa lock pipes -- cat | cmp - keys`,
    );
    await folder.do(`cd node && BALSA_SERVERS=${listen} bash -ex -o pipefail pipes.sh`);
  });
}
