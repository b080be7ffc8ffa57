/** The guides promise the oldest versions that `package.json` names, which are the ones that `main.ts` tests. */
import { assertEquals } from "@std/assert";
import manifest from "../../package.json" with { type: "json" };

for (const page of ["install.md", "node.md"]) {
  Deno.test(`docs/${page} promises the oldest Node and Bun that are tested`, async () => {
    const text = await Deno.readTextFile(new URL(`../../docs/${page}`, import.meta.url));
    const promised = (runtime: string) => `>=${new RegExp(`${runtime}\\s(\\d+\\.\\d+)`).exec(text)?.[1]}.0`;
    assertEquals({ node: promised("Node"), bun: promised("Bun") }, manifest.engines);
  });
}
