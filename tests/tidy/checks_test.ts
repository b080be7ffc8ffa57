/** Each check of `checks.ts` finds what is planted for it, and nothing else. */
import { assertEquals, assertMatch } from "@std/assert";
import {
  anyTypes,
  brokenImports,
  computedImports,
  folderCycles,
  importCycles,
  longFiles,
  longFunctions,
  machinePaths,
  missingFiles,
  skippedTests,
  unreachable,
} from "./checks.ts";
import { codeOf, functionsOf, importsOf, type Source } from "./source.ts";

/** A file that is not there, for a check to look at. */
function planted(path: string, ...lines: string[]): Source {
  return { path, text: lines.join("\n") };
}

Deno.test("tidy: imports are found in every form, and only where they are code", () => {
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

Deno.test("tidy: computed and broken imports are found", () => {
  assertEquals(computedImports([planted("kv/a.ts", "await import(name);")]).length, 1);
  assertEquals(computedImports([planted("kv/a.ts", "await import(`./${name}.ts`);")]).length, 1);
  assertEquals(computedImports([planted("kv/a.ts", 'await import("./b.ts"); import.meta.url;')]), []);
  assertEquals(brokenImports([planted("kv/a.ts", 'import "./b.ts";')]).length, 1);
  assertEquals(brokenImports([planted("kv/a.ts", 'import "./b.ts";'), planted("kv/b.ts")]), []);
});

Deno.test("tidy: circles are found", () => {
  const a = planted("kv/a.ts", 'import "./b.ts";');
  const b = planted("kv/b.ts", 'import type { C } from "./shards/c.ts";');
  const c = planted("kv/shards/c.ts", 'export { A } from "../a.ts";');
  assertEquals(importCycles([a, b]), []);
  assertEquals(importCycles([a, b, c]), [
    "Cannot import in a circle: kv/a.ts -> kv/b.ts -> kv/shards/c.ts -> kv/a.ts.",
  ]);
  assertEquals(importCycles([planted("kv/a.ts", 'import "./a.ts";')]).length, 1);
});

Deno.test("tidy: modules that nothing uses are found", () => {
  const files = [
    planted("mod.ts", 'export * from "./kv/a.ts";'),
    planted("kv/a.ts", 'new URL("./worker.ts", import.meta.url);'),
    planted("kv/worker.ts"),
    planted("kv/alone.ts", 'import "./a.ts";'),
    planted("kv/tested.ts"),
    planted("tests/tested_test.ts", 'import "../kv/tested.ts";'),
  ];
  const found = unreachable(files, ["raft/", "kv/"], ["mod.ts", "tests/tested_test.ts"]);
  assertEquals(found.map((line) => line.split(":")[0]), ["kv/alone.ts"]);
});

Deno.test("tidy: the type any is found", () => {
  for (const line of ["let a: any;", "b as any;", "let c: any[];", "let d: Map<string, any>;", "type E = any;"]) {
    assertEquals(anyTypes([planted("a.ts", line)]).length, 1, line);
  }
  const fine = [
    "// any",
    'const a = "any";',
    "Promise.any([]);",
    "const b = { any: 1 };",
    "const many = 1;",
    "any(1);",
  ];
  assertEquals(anyTypes([planted("a.ts", ...fine)]), []);
});

Deno.test("tidy: tests that are left out are found", () => {
  const dot = "."; // So that this file is not found itself.
  for (const line of [`Deno.test${dot}only("a", f);`, `it${dot}skip("a", f);`, `describe${dot}ignore("a", f);`]) {
    assertEquals(skippedTests([planted("a.ts", line)]).length, 1, line);
  }
  assertEquals(skippedTests([planted("a.ts", "Deno.test({ ignore: true, name, fn });")]).length, 1);
  const fine = ["reader.skip(4);", 'Deno.test({ ignore: Deno.build.os === "windows", name, fn });', "isReadOnly: true"];
  assertEquals(skippedTests([planted("a.ts", ...fine)]), []);
});

Deno.test("tidy: paths of one machine are found, in comments too", () => {
  for (const folder of ["home", "work", "tmp", "root", "Users"]) {
    const path = ["", folder, "me"].join("/");
    assertEquals(machinePaths([planted("a.ts", `// see ${path}`)]).length, 1);
    assertEquals(machinePaths([planted("a.ts", `open("${path}");`)]).length, 1);
  }
  assertEquals(machinePaths([planted("a.ts", "https://example.com/home/x", "network/tmp", "./work/a.ts")]), []);
});

Deno.test("tidy: names of files that are not there are found, in comments and in docs", () => {
  const there = [planted("raft/log.ts"), planted("kv/mod.ts"), planted("raft/mod.ts")];
  const cases: [path: string, text: string, missing: string | null][] = [
    ["raft/a.ts", "// see `log.ts`, raft/log.ts and mod.ts", null],
    ["kv/a.ts", "/** See log.ts. */", null],
    ["kv/a.ts", "/** As in `tests/theirs.ts` of another project. */", null],
    ["shell/a.ts", "/** See mod.ts. */", "mod.ts"],
    ["raft/a.ts", "/** See `core/log.ts`. */", "core/log.ts"],
    ["raft/a.ts", 'import "./gone.ts"; // gone', null],
    ["docs/a.md", "Save it as `app.ts`; see `raft/log.ts`.\n```ts\n// raft/gone.ts\n```", null],
    ["docs/a.md", "[The log](../raft/gone.ts)", null],
    ["docs/a.md", "See `raft/gone.ts`.", "raft/gone.ts"],
  ];
  for (const [path, text, missing] of cases) {
    const found = missing === null ? [] : [`${path}: Cannot find ${missing}, which it names: say where it is.`];
    assertEquals(missingFiles([...there, planted(path, text)], ["theirs.ts"]), found, text);
  }
});

Deno.test("tidy: long files are found; comments do not count", () => {
  assertEquals(longFiles([planted("a.ts", "a();", "// b", "", "/* c", "d */", "e();")], 2), []);
  assertMatch(longFiles([planted("a.ts", "a();", "b();", "c();")], 2)[0] ?? "", /^a\.ts: Cannot have 3 lines of code/);
});

Deno.test("tidy: long functions are found, however they are written", () => {
  const heads = [
    "export async function one(a: string, b = { c: 1 }): Promise<{ d: number }> {",
    "function* two<T extends { a: number }>(a: T): Generator<T> {",
    "const three = (a: number): number => {",
    "const four = async a => {",
    "  async five(a: { b: string } = {}, ...c: number[]): Promise<void> {",
    "  get six(): { a: number } {",
    "  static #seven() {",
    "  constructor(readonly a: number) {",
    '  Deno.test("eight", async () => {',
    "  [Symbol.asyncDispose](): Promise<void> {",
    "  nine(a: (b: number) => { c: number }): a is string {",
  ];
  for (const head of heads) {
    const text = `${head}\n  if (a) {\n  }\n  const t = \`}\${"}"}\`; // }\n  const r = /[}/]}/;\n}\nafter();\n`;
    assertEquals(Math.max(...functionsOf(text).map(({ lines }) => lines)), 6, head);
    assertEquals([
      longFunctions([planted("a.ts", text)], 6).length > 0,
      longFunctions([planted("a.ts", text)], 5).length > 0,
    ], [
      false,
      true,
    ], head);
  }
  const notFunctionsAtAll = [
    "  if (a) {\n\n\n  }\n  while (b(c)) {\n\n\n  }",
    "if (a) {\n\n\n}",
    "declare function a(): void;\nclass B {\n\n\n\n}",
    'describe("a", () => {\n\n\n\n});',
  ];
  for (const text of notFunctionsAtAll) assertEquals(longFunctions([planted("a.ts", text)], 3), [], text);
});

Deno.test("tidy: code is told from comments, strings, templates and regular expressions", () => {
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
    planted("kv/mod.ts", 'import "./client/clerk.ts";'),
    planted("kv/client/clerk.ts", 'import "../state/store.ts"; import "./options.ts";'),
    planted("kv/state/store.ts", 'import "../limits.ts";'),
  ];
  assertEquals(folderCycles(layered), []);
  const upward = planted("kv/state/deep/table.ts", 'import type { A } from "../../client/options.ts";');
  assertEquals(importCycles([...layered, upward]), []);
  assertEquals(folderCycles([...layered, upward]), [
    "Cannot have an import cycle between folders: kv/client/clerk.ts imports kv/state/store.ts; " +
    "kv/state/deep/table.ts imports kv/client/options.ts.",
  ]);
});
