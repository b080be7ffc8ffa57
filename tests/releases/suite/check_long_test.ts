/** Tries the check of released tests on a small repository. */
import { assertEquals, assertThrows } from "@std/assert";
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { git } from "../history.ts";
import { checkOutReleasedTests } from "./checkout.ts";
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
