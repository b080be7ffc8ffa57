/** The guides and deployment files name this release. */
import { assertEquals } from "@std/assert";
import manifest from "../../deno.json" with { type: "json" };

Deno.test("every image tag and release URL in the manual has the current version", () => {
  const versions = new Set<string>();
  for (const path of ["../../docs/", "../../docs/deploy/"]) {
    const folder = new URL(path, import.meta.url);
    for (const { name, isFile } of Deno.readDirSync(folder)) {
      if (!isFile) continue;
      const page = Deno.readTextFileSync(new URL(name, folder));
      for (const [version] of page.matchAll(/(?<=balsa[:/@-])\d+\.\d+\.\d+/g)) versions.add(version);
    }
  }
  assertEquals([...versions], [manifest.version]);
});
