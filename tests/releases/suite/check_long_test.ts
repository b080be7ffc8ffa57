/** Tries the check of released tests on a small repository. */
import { assertEquals, assertThrows } from "@std/assert";
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { git } from "../history.ts";
import { checkOutReleasedTests } from "./checkout.ts";
import { editsSince } from "./edits.ts";
import { checkFailures, runFile } from "./run.ts";
import { selectTests } from "./select.ts";

const testOf = (limit: number) =>
  `import { limit } from "../mod.ts";
   Deno.test("stays", () => {});
   Deno.test("limit", (test) => test.step("value", () => { if (limit !== ${limit}) throw new Error(); }));`;

Deno.test("released tests: adapting or deleting a test, or adapting its harness, hides no change", async () => {
  using repository = mkdtempDisposableSync(join(tmpdir(), "balsa-repository-"));
  using checkout = mkdtempDisposableSync(join(tmpdir(), "balsa-checkout-"));
  const write = (name: string, text = "") => {
    Deno.mkdirSync(dirname(join(repository.path, name)), { recursive: true });
    Deno.writeTextFileSync(join(repository.path, name), text);
  };
  const adapted = ["tests/edited_test.ts", "tests/edited_long_test.ts", "tests/inner.ts", "tests/golden/a"];

  for (const name of ["README.md", "docs/page", "examples/app", "tests/untouched_test.ts"]) write(name);
  write("deno.json", "{}");
  write("mod.ts", "export const limit = 1, gone = 1;");
  for (const name of adapted) write(name, testOf(1));
  write("tests/fixture_test.ts", "new URL(`./golden/${name}`, import.meta.url);");
  write("tests/outer.ts", `import "./inner.ts";`);
  write("tests/harness_test.ts", `import "./outer.ts";`);
  write("tests/deleted_test.ts", `import { gone } from "../mod.ts"; Deno.test("gone", () => void gone);`);
  git(repository.path, "init");
  git(repository.path, "add", "--all");
  git(repository.path, "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-m", "Release");

  write("mod.ts", "export const limit = 2;");
  for (const name of adapted) write(name, testOf(2));
  git(repository.path, "rm", "tests/deleted_test.ts");

  assertEquals(selectTests(repository.path, "HEAD"), {
    edited: ["tests/deleted_test.ts", "tests/edited_test.ts"],
    costly: ["tests/edited_long_test.ts", "tests/fixture_test.ts", "tests/harness_test.ts"],
  });
  checkOutReleasedTests(repository.path, "HEAD", checkout.path);
  assertEquals((await runFile(repository.path, "tests/edited_test.ts")).failed, []);
  assertEquals((await runFile(checkout.path, "tests/edited_test.ts")).failed, ["limit ... value"]);
  assertEquals((await runFile(checkout.path, "tests/harness_test.ts")).failed, ["limit ... value"]);
  assertEquals((await runFile(checkout.path, "tests/deleted_test.ts")).failed, ["(the whole file)"]);
});

/** A repository whose only commit has these files. */
function releaseWith(files: Record<string, string>) {
  const directory = mkdtempDisposableSync(join(tmpdir(), "balsa-repository-"));
  const write = (name: string, text: string) => {
    Deno.mkdirSync(dirname(join(directory.path, name)), { recursive: true });
    Deno.writeTextFileSync(join(directory.path, name), text);
  };
  for (const [name, text] of Object.entries({ "README.md": "", "docs/a": "", "examples/a": "", ...files })) {
    write(name, text);
  }
  git(directory.path, "init");
  git(directory.path, "add", "--all");
  git(directory.path, "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-m", "Release");
  return { path: directory.path, write, [Symbol.dispose]: () => directory.remove() };
}

Deno.test("released tests: those of a moved module still run, unless it was an entry point", async () => {
  const module = (limit: number) =>
    `${"// Git recognizes a move by its lines.\n".repeat(5)}export const limit = ${limit};\n`;
  const test = testOf(1).replace("../mod.ts", "../old/limits.ts");
  for (const [entryPoint, failure] of [["./mod.ts", "limit ... value"], ["./old/limits.ts", "(the whole file)"]]) {
    using repository = releaseWith({
      "deno.json": JSON.stringify({ exports: { ".": entryPoint } }),
      "old/limits.ts": module(1),
      "tests/moved_test.ts": test,
    });
    using checkout = mkdtempDisposableSync(join(tmpdir(), "balsa-checkout-"));
    Deno.removeSync(join(repository.path, "old"), { recursive: true });
    repository.write("new/place/limits.ts", module(2));

    checkOutReleasedTests(repository.path, git(repository.path, "rev-parse", "HEAD")[0], checkout.path);
    assertEquals((await runFile(checkout.path, "tests/moved_test.ts")).failed, [failure]);
  }
});

Deno.test("released tests: marking a test as slow is no edit, but any change beside it is", () => {
  const released = 'Deno.test("a b", () => {});\n\ntest("c", () => check(1));\nneeds("sh")("d", () => {});\n';
  const marked = `import { slow } from "./slow.ts";
    slow.test("a b", () => {});
    slow(test)(
      "c",
      () => check(1),
    );
    slow(needs("sh"))("d", () => {});`;
  const edits = {
    "tests/marked_test.ts": marked,
    "tests/number_test.ts": marked.replace("check(1)", "check(2)"),
    "tests/space_test.ts": marked.replace("a b", "a  b"),
  };
  using repository = releaseWith(Object.fromEntries(Object.keys(edits).map((name) => [name, released])));
  for (const [name, text] of Object.entries(edits)) repository.write(name, text);
  assertEquals(selectTests(repository.path, "HEAD").edited, ["tests/number_test.ts", "tests/space_test.ts"]);
});

Deno.test("released tests: a move or a changed import is no edit, but any change beside it is", () => {
  const released = `import { a, b } from "../old/ab.ts";
import "./cases.ts";
const fixture = new URL("./golden/a", import.meta.url);
const program = \`\nimport { a } from "@balsa/balsa";\`;
Deno.test("a", async () => check(await import("../old/c.ts"), "../data", 1));
`;
  const imports = 'import { a } from "../../new/a.ts";\nimport {\n  b,\n} from "../../new/b.ts";';
  const adapted = released.replace(/.*/, imports).replaceAll('"./', '"../').replace("../old/c", "../../new/c");
  const edits = {
    "tests/cases_test.ts": adapted.replace("cases.ts", "fewer_cases.ts"),
    "tests/data_test.ts": adapted.replace("../data", "../../data"),
    "tests/fixture_test.ts": adapted.replace("golden/a", "golden/b"),
    "tests/number_test.ts": adapted.replace("1)", "2)"),
    "tests/program_test.ts": adapted.replace("@balsa/balsa", "@balsa/balsa/kv"),
  };
  using repository = releaseWith({
    ...Object.fromEntries(Object.keys(edits).map((name) => [name, released])),
    "tests/import_test.ts": released,
    "tests/import_long_test.ts": released,
    "tests/moved_long_test.ts": `${released}first();`,
    "tests/moved_and_edited_test.ts": `${released}second();`,
  });
  git(repository.path, "rm", "tests/moved_long_test.ts", "tests/moved_and_edited_test.ts");
  const others = {
    "tests/import_test.ts": adapted,
    "tests/import_long_test.ts": adapted,
    "tests/new/renamed_long_test.ts": `${adapted}first();`,
    "tests/new/moved_and_edited_test.ts": `${adapted}third();`,
  };
  for (const [name, text] of Object.entries({ ...edits, ...others })) repository.write(name, text);

  assertEquals(editsSince(repository.path, "HEAD"), {
    released: [...Object.keys(edits), "tests/moved_and_edited_test.ts"].sort(),
    current: [...Object.keys(edits), "tests/new/moved_and_edited_test.ts"].sort(),
  });
  assertEquals(selectTests(repository.path, "HEAD").costly, ["tests/import_test.ts"]);
});

Deno.test("released tests: exactly the accepted ones must fail", () => {
  const result = { failed: ["first"], output: "" };
  checkFailures(result, ["first"]);
  assertThrows(() => checkFailures(result, ["second"]), Error, 'tests fail:\n  "first"');
  assertThrows(() => checkFailures(result, ["first", "second"]), Error, "no longer fail");
});

Deno.test("released tests: a racy one may pass or fail, and excuses no other", () => {
  checkFailures({ failed: [], output: "" }, [], ["racy"]);
  checkFailures({ failed: ["racy"], output: "" }, [], ["racy"]);
  assertThrows(
    () => checkFailures({ failed: ["racy", "other"], output: "" }, [], ["racy"]),
    Error,
    'fail:\n  "other"\n',
  );
});
