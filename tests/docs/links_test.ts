/** A user needs neither the library's source nor the notes of an old release to learn today's behaviour. */
import { assertEquals } from "@std/assert";
import { readdirSync, readFileSync } from "node:fs";

const root = new URL("../../", import.meta.url);
const aboutTheCode = ["architecture.md", "labs.md", "testing.md"];
const guides = readdirSync(new URL("docs/", root))
  .filter((name) => name.endsWith(".md") && !aboutTheCode.includes(name))
  .map((name) => `docs/${name}`);

function linksOf(page: string): string[] {
  const text = readFileSync(new URL(page, root), "utf8");
  return [...text.matchAll(/\]\(([^)\s]+)\)/g)].map(([, target]) => target);
}

function isDetour(target: string): boolean {
  if (target.includes("CHANGELOG.md#")) return true;
  const isExample = /\b(?:examples|samples)\//.test(target);
  return /\.ts(?:#|$)/.test(target) && !isExample;
}

Deno.test("guides link neither to library source nor to a section of the changelog", () => {
  const detours = ["README.md", ...guides].flatMap((page) =>
    linksOf(page).filter(isDetour).map((target) => `${page}: ${target}`)
  );
  assertEquals(detours, [], "state the fact in the guide instead");
});
