/** Tests that each check in `checks.ts` reports the violations in its fixtures, and nothing else. */
import { assertEquals } from "@std/assert";
import {
  bannedNames,
  brokenImports,
  computedImports,
  folderCycles,
  forbiddenImports,
  forbiddenLoads,
  forbiddenPackages,
  importCycles,
  machinePaths,
  missingFiles,
  missingFromPolyfill,
  privacyBypasses,
  skippedTests,
  unreachable,
  unusedRules,
} from "./checks.ts";
import { codeOf, importsOf, type Source } from "./source.ts";

/** Returns an in-memory source file. */
function fixture(path: string, ...lines: string[]): Source {
  return { path, text: lines.join("\n") };
}

Deno.test("tidy: imports are found in every form, but not in comments or strings", () => {
  const text = [
    'import a, { type B } from "./1.ts";',
    "import {",
    "  c, // } from nowhere",
    "} from './2.ts';",
    'export * as d from "./3.ts"; import "./4.ts";',
    'const e = await import("./5.ts");',
    'type F = import("./6.ts").F;',
    '// import "./no.ts";',
    '/* export * from "./no.ts"; */',
    'const from = "nothing"; const g = [from, "./no.ts"];',
    "const h = '; import \"./no.ts\";', i = `\nimport './no.ts';\n`;",
    'new Worker(new URL("./7.ts", import.meta.url), { type: "module" });',
  ].join("\n");
  assertEquals(importsOf(text).imported.sort(), [1, 2, 3, 4, 5, 6].map((n) => `./${n}.ts`));
  assertEquals(importsOf(text).named, ["./7.ts"]);
});

Deno.test("tidy: a load is followed through other files, but not through types or import()", () => {
  const cases: [line: string, isLoaded: boolean][] = [
    ['import { a, type B } from "./disk/log.ts";', true],
    ['export * from "./disk/log.ts";', true],
    ['import "./disk/log.ts";', true],
    ['import type { B } from "./disk/log.ts";', false],
    ['export type { B } from "./disk/log.ts";', false],
    ['await import("./disk/log.ts");', false],
    ['import "./disk/names.ts";', false],
  ];
  const violation = "client.ts -> helper.ts: Cannot load disk/log.ts: import only its types, or use import().";
  for (const [line, isLoaded] of cases) {
    const sources = [fixture("client.ts", 'import "./helper.ts";'), fixture("helper.ts", line)];
    assertEquals(
      forbiddenLoads(sources, ["client.ts"], ["disk/", "!disk/names.ts"]),
      isLoaded ? [violation] : [],
      line,
    );
  }
});

Deno.test("tidy: the most specific rule decides what a file may import", () => {
  const rules = { "a/": ["b/", "!b/private/"], "a/strict.ts": [], "b/": [] };
  const cases: [path: string, target: string, violations: number][] = [
    ["a/x.ts", "./y.ts", 0],
    ["a/x.ts", "../b/y.ts", 0],
    ["a/x.ts", "../b/private/y.ts", 1],
    ["a/strict.ts", "../b/y.ts", 1],
    ["b/x.ts", "../a/y.ts", 1],
    ["uncovered/x.ts", "./y.ts", 1],
  ];
  for (const [path, target, violations] of cases) {
    assertEquals(forbiddenImports([fixture(path, `import "${target}";`)], rules).length, violations, path + target);
  }
  const packages = fixture("a/x.ts", 'import "node:fs";', 'import "npm:cbor2";');
  assertEquals(forbiddenPackages([packages], { "a/": ["node:"] }).length, 1);
  assertEquals(forbiddenPackages([packages], {}).length, 2);
});

Deno.test("tidy: banned names are found in code, but not in comments or strings", () => {
  const file = fixture("a/x.ts", "// await", 'const text = "await";', "`${await x}`;");
  assertEquals(bannedNames([file], { "a/": /\bawait\b/ }), [
    'a/x.ts:3: Cannot use a banned name in a/: found "await".',
  ]);
  assertEquals(bannedNames([file], { "b/": /\bawait\b/ }), []);
});

Deno.test("tidy: computed and broken imports are found", () => {
  assertEquals(computedImports([fixture("kv/a.ts", "await import(name);")]).length, 1);
  assertEquals(computedImports([fixture("kv/a.ts", "await import(`./${name}.ts`);")]).length, 1);
  assertEquals(computedImports([fixture("kv/a.ts", 'await import("./b.ts"); import.meta.url;')]), []);
  assertEquals(brokenImports([fixture("kv/a.ts", 'import "./b.ts";')]).length, 1);
  assertEquals(brokenImports([fixture("kv/a.ts", 'import "./b.ts";'), fixture("kv/b.ts")]), []);
});

Deno.test("tidy: import cycles are found", () => {
  const a = fixture("kv/a.ts", 'import "./b.ts";');
  const b = fixture("kv/b.ts", 'import type { C } from "./shards/c.ts";');
  const c = fixture("kv/shards/c.ts", 'export { A } from "../a.ts";');
  assertEquals(importCycles([a, b]), []);
  assertEquals(importCycles([a, b, c]), [
    "Cannot have an import cycle: kv/a.ts -> kv/b.ts -> kv/shards/c.ts -> kv/a.ts.",
  ]);
  assertEquals(importCycles([fixture("kv/a.ts", 'import "./a.ts";')]).length, 1);
});

Deno.test("tidy: unused modules are found", () => {
  const files = [
    fixture("mod.ts", 'export * from "./kv/a.ts";'),
    fixture("kv/a.ts", 'new URL("./worker.ts", import.meta.url);'),
    fixture("kv/worker.ts"),
    fixture("kv/alone.ts", 'import "./a.ts";'),
    fixture("kv/tested.ts"),
    fixture("tests/tested_test.ts", 'import "../kv/tested.ts";'),
  ];
  const found = unreachable(files, ["raft/", "kv/"], ["mod.ts", "tests/tested_test.ts"]);
  assertEquals(found.map((line) => line.split(":")[0]), ["kv/alone.ts"]);
});

Deno.test("tidy: members that the polyfill of DisposableStack lacks are found", () => {
  const wrong = [
    "using stack = new DisposableStack(); stack.defer(close);",
    "class A { readonly #nodes = new DisposableStack(); close() { this.#nodes.dispose(); } }",
    "function open(stack?: DisposableStack) { stack?.adopt(file, close); }",
    "new DisposableStack().move();",
    "await using stack = new AsyncDisposableStack();",
  ];
  for (const line of wrong) assertEquals(missingFromPolyfill([fixture("a.ts", line)]).length, 1, line);
  const fine = "using stack = new DisposableStack(); stack.use(file); stack[Symbol.dispose](); other.defer(close);";
  assertEquals(missingFromPolyfill([fixture("a.ts", fine)]), []);
});

Deno.test("tidy: indexing that gets past privacy is found", () => {
  const owner = fixture("a.ts", "class A { protected readonly order = 1; private static async open() {} }");
  for (const line of ['a["order"]', 'this.#a?.["order"]', 'make()["order"]', 'A["open"]()']) {
    assertEquals(privacyBypasses([owner, fixture("b.ts", line)]).length, 1, line);
  }
  const fine = ['type Order = B["order"];', 'options["limit"]', 'const key = ["order"];', '// a["order"]'];
  assertEquals(privacyBypasses([owner, fixture("b.ts", ...fine)]), []);
});

Deno.test("tidy: skipped tests are found", () => {
  const dot = "."; // Keeps the check from flagging this file.
  for (const line of [`Deno.test${dot}only("a", f);`, `it${dot}skip("a", f);`, `describe${dot}ignore("a", f);`]) {
    assertEquals(skippedTests([fixture("a.ts", line)]).length, 1, line);
  }
  assertEquals(skippedTests([fixture("a.ts", "Deno.test({ ignore: true, name, fn });")]).length, 1);
  const fine = ["reader.skip(4);", 'Deno.test({ ignore: Deno.build.os === "windows", name, fn });', "isReadOnly: true"];
  assertEquals(skippedTests([fixture("a.ts", ...fine)]), []);
});

Deno.test("tidy: machine-specific paths are found, in comments too", () => {
  for (const folder of ["home", "work", "tmp", "root", "Users"]) {
    const path = ["", folder, "me"].join("/");
    assertEquals(machinePaths([fixture("a.ts", `// see ${path}`)]).length, 1);
    assertEquals(machinePaths([fixture("a.ts", `open("${path}");`)]).length, 1);
  }
  assertEquals(machinePaths([fixture("a.ts", "https://example.com/home/x", "network/tmp", "./work/a.ts")]), []);
});

Deno.test("tidy: references to missing files are found, in comments and in docs", () => {
  const existing = [fixture("raft/log.ts"), fixture("kv/mod.ts"), fixture("raft/mod.ts")];
  const cases: [path: string, text: string, missing: string | null][] = [
    ["raft/a.ts", "// see `log.ts`, raft/log.ts and mod.ts", null],
    ["kv/a.ts", "/** See log.ts. */", null],
    ["shell/a.ts", "/** See mod.ts. */", "mod.ts"],
    ["raft/a.ts", "/** See `core/log.ts`. */", "core/log.ts"],
    ["raft/a.ts", 'import "./gone.ts"; // gone', null],
    ["docs/a.md", "Save it as `app.ts`; see `raft/log.ts`.\n```ts\n// raft/gone.ts\n```", null],
    ["docs/a.md", "[The log](../raft/gone.ts)", null],
    ["docs/a.md", "See `raft/gone.ts`.", "raft/gone.ts"],
  ];
  for (const [path, text, missing] of cases) {
    const found = missing === null ? [] : [`${path}: Cannot find the referenced file ${missing}: give its path.`];
    assertEquals(missingFiles([...existing, fixture(path, text)]), found, text);
  }
});

Deno.test("tidy: code is distinguished from comments, strings, templates and regular expressions", () => {
  const cases: [text: string, code: string][] = [
    ['a("b//c"); // d', 'a("    ");     '],
    ["'it\\'s' /* x */ + 1", "'     '         + 1"],
    ["`a${b + `c${d}` + {}}e` + f", "` ${b + ` ${d}` + {}} ` + f"],
    ['x = /[/"]/g.test(y) / 2', "x = /      .test(y) / 2".replace("/      .", "/     g.")],
    ["a / b; // c / d", "a / b;         "],
  ];
  for (const [text, code] of cases) assertEquals(codeOf(text), code);
});

Deno.test("tidy: a cycle between folders is found even if no files form a cycle", () => {
  const layered = [
    fixture("kv/mod.ts", 'import "./client/clerk.ts";'),
    fixture("kv/client/clerk.ts", 'import "../state/store.ts"; import "./options.ts";'),
    fixture("kv/state/store.ts", 'import "../limits.ts";'),
  ];
  assertEquals(folderCycles(layered), []);
  const upward = fixture("kv/state/deep/table.ts", 'import type { A } from "../../client/options.ts";');
  assertEquals(importCycles([...layered, upward]), []);
  assertEquals(folderCycles([...layered, upward]), [
    "Cannot have an import cycle between folders: kv/client/clerk.ts imports kv/state/store.ts; " +
    "kv/state/deep/table.ts imports kv/client/options.ts.",
  ]);
});

Deno.test("tidy checks: a folder and its subfolder must not import each other, except at the top level", () => {
  const filesIn = (folder: string) => [
    fixture(`${folder}/scheduler.ts`, 'import { A } from "./jobs/timers.ts";'),
    fixture(`${folder}/jobs/timers.ts`, 'import { B } from "../record.ts";'),
    fixture(`${folder}/record.ts`, ""),
  ];
  assertEquals(folderCycles(filesIn("raft")), []);
  assertEquals(folderCycles(filesIn("raft/a")), [
    "Cannot have an import cycle between folders: raft/a/scheduler.ts imports raft/a/jobs/timers.ts; " +
    "raft/a/jobs/timers.ts imports raft/a/record.ts.",
  ]);
});

Deno.test("tidy: a rule is unused if it has no file, or allows a file or package that is not imported", () => {
  const sources = [fixture("a/one.ts", 'import "../b/used.ts";', 'import "npm:used@1";')];
  const rules = { "a/": ["b/used.ts", "npm:used@", "b/idle.ts", "b/shared.ts", "c/", "!c/no.ts"], "gone/": [] };
  assertEquals(unusedRules(sources, rules, ["b/shared.ts"]), [
    "a/: No file imports b/idle.ts: remove it from this rule.",
    "gone/: This rule applies to no file: remove it.",
  ]);
});
