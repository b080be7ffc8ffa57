/**
 * Tests that the static site has no broken links, and that it works under any path of a static host.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { posix } from "node:path";
import manifest from "../../deno.json" with { type: "json" };
import { buildSite } from "../../tools/site.ts";

/** Returns the relative paths of all files under a directory. */
async function filesIn(directory: string, folder = ""): Promise<string[]> {
  const files: string[] = [];
  for await (const { name, isDirectory } of Deno.readDir(`${directory}/${folder}`)) {
    if (isDirectory) files.push(...await filesIn(directory, `${folder}${name}/`));
    else files.push(folder + name);
  }
  return files;
}

Deno.test("site: every link points to an existing file and anchor, and every exported name has a page", async () => {
  const directory = await Deno.makeTempDir({ prefix: "balsa-site-" });
  try {
    await buildSite(directory);
    const files = await filesIn(directory);
    const texts = new Map<string, string>();
    for (const file of files) texts.set(file, await Deno.readTextFile(`${directory}/${file}`));
    const broken: string[] = [];
    for (const [file, text] of texts) {
      if (!file.endsWith(".html")) continue;
      if (/href="https?:\/\/(?:HOST|[\w.]*example\.com)/.test(text)) broken.push(`${file} links to a placeholder`);
      if (file.startsWith("api/") && /docs\/\w+\.md/.test(text)) broken.push(`${file} names a guide by its file`);
      for (const [, link = ""] of text.matchAll(/(?:href|src)="([^"]+)"/g)) {
        if (/^(?:https?|data):/.test(link)) continue;
        const { pathname, hash } = new URL(link, `http://host/folder/${file}`);
        const target = texts.get(decodeURIComponent(pathname).replace("/folder/", ""));
        // The playground's fragments name scenes, not anchors.
        const hasAnchor = hash === "" || pathname.endsWith("playground/index.html") ||
          target?.includes(`id="${hash.slice(1)}"`);
        if (target === undefined || !hasAnchor) broken.push(`${file}: ${link}`);
      }
    }
    assertEquals(broken, []);
    assert(files.includes("examples/index.html") && files.includes("api/~/Clerk.html"));
    for (const name of Object.keys(manifest.exports).filter((name) => name !== "./shell")) {
      const front = texts.get(posix.join("api", name, "index.html")) ?? "";
      const exported = Object.keys(await import(import.meta.resolve(`../../${Reflect.get(manifest.exports, name)}`)));
      assertEquals(exported.filter((symbol) => !front.includes(`~/${symbol}.html"`)), [], name);
    }
    assert(files.includes("raft/core/leader.ts.html") && files.includes("docs/playground/playground.js"));
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
});
