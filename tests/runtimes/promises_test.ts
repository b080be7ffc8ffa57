/**
 * The guides must state the same minimum versions of Node and Bun as `package.json`. `main.ts` tests those versions.
 */
import { assertEquals } from "@std/assert";
import manifest from "../../package.json" with { type: "json" };

for (const page of ["install.md", "node.md"]) {
  Deno.test(`docs/${page} states the oldest tested versions of Node and Bun as the minimum versions`, async () => {
    const text = await Deno.readTextFile(new URL(`../../docs/${page}`, import.meta.url));
    const promised = (runtime: string) => `>=${new RegExp(`${runtime}\\s(\\d+\\.\\d+)`).exec(text)?.[1]}.0`;
    assertEquals({ node: promised("Node"), bun: promised("Bun") }, manifest.engines);
  });
}
