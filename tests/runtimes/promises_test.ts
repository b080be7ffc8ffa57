/**
 * The guides must state the same minimum versions of Node and Bun as `package.json`. `main.ts` tests those versions.
 */
import { assertEquals } from "@std/assert";
import manifest from "../../package.json" with { type: "json" };

for (const page of ["docs/install.md", "README.md"]) {
  Deno.test(`${page} states the oldest tested versions of Node and Bun as the minimum versions`, async () => {
    const text = await Deno.readTextFile(new URL(`../../${page}`, import.meta.url));
    const promised = (runtime: string) => `>=${new RegExp(`${runtime}\\s(\\d+\\.\\d+)`).exec(text)?.[1]}.0`;
    assertEquals({ node: promised("Node"), bun: promised("Bun") }, manifest.engines);
  });
}
