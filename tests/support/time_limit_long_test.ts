import { assertEquals, assertMatch } from "@std/assert";

Deno.test("a hanging test fails after the time limit, and the next test still runs", async () => {
  const folder = await Deno.makeTempDir();
  try {
    const hangs = "() => new Promise(() => setInterval(() => {}, 100))";
    await Deno.writeTextFile(`${folder}/a_test.ts`, `Deno.test("hangs", ${hangs}); Deno.test("next", () => {});`);
    const { code, stdout } = await new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", "tests/run.ts", `${folder}/a_test.ts`],
      cwd: new URL("../..", import.meta.url),
      env: { NO_COLOR: "1", TEST_TIMEOUT_MS: "3000" },
    }).output();
    assertEquals(code, 1);
    assertMatch(new TextDecoder().decode(stdout), /hangs \.\.\. FAILED[^]*next \.\.\. ok[^]*hangs => \S*a_test\.ts:1:/);
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});
