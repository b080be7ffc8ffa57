/** `@balsa/balsa/client` is a part of the stable API that loads few modules. Loading takes most of a script's time. */
import { assert, assertEquals, assertStrictEquals } from "@std/assert";
import manifest from "../../deno.json" with { type: "json" };
import * as client from "../../kv/client/mod.ts";
import * as stable from "../../mod.ts";
import { slow } from "../support/slow.ts";
import { eagerImportsOf, importsOf, resolveImport } from "../tidy/source.ts";

const root = new URL("../../", import.meta.url);

/** A little above today's number. Each module costs a program that imports the sources about half a millisecond. */
const maxModules = 255;

/** What no call of a Clerk runs. */
const foreignCode = [
  /^kv\/(?:kv_server\.ts|adapters|connect|http|server|shards)\b/,
  /^kv\/state\/(?:store|expiries|open_kv\/table|packed\/packed_map)\.ts/,
  /^raft\/(?:backup|storage|testing)\//,
  /^raft\/(?:wire\/(?:listener|node_proof)|server\/(?:health|own_status))\.ts/,
  /^raft\/node\/(?!contracts\/)/,
  /^raft\/(?:replicate|settings)\//,
  /^raft\/rsm\/(?:admin|machine|service\/server)\//,
];

function modulesLoadedBy(entry: string, specifiersOf = eagerImportsOf): string[] {
  const paths = new Set([entry]);
  // The loop also visits the paths that it adds.
  for (const path of paths) {
    for (const specifier of specifiersOf(Deno.readTextFileSync(new URL(path, root)))) {
      const target = resolveImport(path, specifier);
      if (target !== undefined) paths.add(target);
    }
  }
  return [...paths];
}

Deno.test("loading: the client's classes are those of the stable API", () => {
  assert("Clerk" in client);
  for (const [name, value] of Object.entries(client)) assertStrictEquals(value, Reflect.get(stable, name), name);
});

slow.test("loading: the client loads no server, and a bounded number of modules", () => {
  const paths = modulesLoadedBy("kv/client/mod.ts");
  assert(paths.includes("raft/wire/rpc_client.ts"), "the search must follow the imports");
  assertEquals(paths.filter((path) => foreignCode.some((pattern) => pattern.test(path))), []);
  assert(paths.length <= maxModules, `The client loads ${paths.length} modules; the maximum is ${maxModules}`);
});

slow.test("loading: no other entry point but the shell loads the collections, not even on demand", () => {
  const loaders = Object.entries(manifest.exports).filter(([, entry]) => {
    const paths = modulesLoadedBy(entry.slice("./".length), (text) => importsOf(text).imported);
    return paths.some((path) => path.startsWith("kv/collections/"));
  });
  assertEquals(loaders.map(([name]) => name), ["./collections", "./shell"]);
});
