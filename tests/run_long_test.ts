/** Tests that `deno task test` runs the files that it is given, and nothing else. */
import { assertEquals, assertMatch } from "@std/assert";

async function task(...args: string[]) {
  const options = {
    args: ["task", "-q", "test", ...args],
    cwd: new URL("..", import.meta.url),
    env: { NO_COLOR: "1" },
  };
  const { code, stdout } = await new Deno.Command(Deno.execPath(), options).output();
  return { code, text: new TextDecoder().decode(stdout) };
}

Deno.test("deno task test FILE: runs only that file, even if it is a long test, and exits with the status of the test run", async () => {
  const directory = await Deno.makeTempDir({ prefix: "balsa-run-" });
  try {
    const file = `${directory}/sample_long_test.ts`;
    await Deno.writeTextFile(file, 'Deno.test("good", () => {}); Deno.test("bad", () => { throw new Error(); });');
    const [all, filtered] = await Promise.all([task(file), task(file, "--filter", "good")]);
    assertMatch(all.text, /FAILED \| 1 passed \| 1 failed/);
    assertMatch(filtered.text, /ok \| 1 passed \| 0 failed \| 1 filtered out/);
    assertEquals([all.code, filtered.code], [1, 0]);
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
});

Deno.test("deno task test --filter TEXT: the text is not taken for a path, even if it looks like one", async () => {
  const cwd = await Deno.makeTempDir({ prefix: "balsa-run-" });
  try {
    await Deno.mkdir(`${cwd}/tests/support`, { recursive: true });
    await Deno.writeTextFile(`${cwd}/tests/support/time_limit.ts`, "");
    await Deno.mkdir(`${cwd}/without_jsr`);
    await Deno.writeTextFile(`${cwd}/without_jsr/deno.json`, "{}");
    for (const file of ["tests/quick_test.ts", "outside_test.ts"]) {
      await Deno.writeTextFile(`${cwd}/${file}`, 'Deno.test("about mod.ts", () => {});');
    }
    const args = ["run", "-A", import.meta.resolve("./run.ts"), "--filter", "mod.ts"];
    const { stdout } = await new Deno.Command(Deno.execPath(), { args, cwd, env: { NO_COLOR: "1" } }).output();
    assertMatch(new TextDecoder().decode(stdout), /ok \| 1 passed \| 0 failed/);
  } finally {
    await Deno.remove(cwd, { recursive: true });
  }
});

Deno.test("deno task test FOLDER: loses no file that `deno test` would run, and fails if one exits", async () => {
  const directory = await Deno.makeTempDir({ prefix: "balsa-run-" });
  try {
    for (const folder of ["a/b", "a-b", "broken"]) {
      await Deno.mkdir(`${directory}/tests/${folder}`, { recursive: true });
    }
    for (const name of ["a/b/c_test.ts", "a-b/c_test.ts", "d.test.ts", "e_test.js", "test.ts", "latest.ts"]) {
      await Deno.writeTextFile(`${directory}/tests/${name}`, 'Deno.test("good", () => {});');
    }
    await Deno.writeTextFile(`${directory}/tests/broken/f_test.ts`, "Deno.exit(0);");
    const { code, text } = await task(`${directory}/tests`, "--filter", "good");
    assertMatch(text, /FAILED \| 5 passed \| 1 failed/);
    assertEquals(code, 1);
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
});

Deno.test("deno task test FOLDER: runs the quick tests at any depth once, and names the file of a failure", async () => {
  const directory = await Deno.makeTempDir({ prefix: "balsa run " });
  try {
    await Deno.mkdir(`${directory}/tests/deep`, { recursive: true });
    const [good, bad] = ['Deno.test("good", () => {});', 'Deno.test("bad", () => { throw new Error(); });'];
    const files = { "a_test.ts": good, "b_test.ts": bad, "deep/c_test.ts": good, "d_long_test.ts": bad, "e.ts": bad };
    for (const [name, text] of Object.entries(files)) await Deno.writeTextFile(`${directory}/tests/${name}`, text);
    const { code, text } = await task(`${directory}/tests`);
    assertMatch(text, /^bad => .*b_test\.ts:1:/m);
    assertMatch(text, /FAILED \| 2 passed \| 1 failed/);
    assertEquals(code, 1);
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
});
