/**
 * A built-in that one runtime lacks would stop all nodes on it for good, once a command that uses it is in the log. So what the
 * sources use is compared with the oldest runtimes that are promised.
 */
import { assertEquals } from "@std/assert";
import { oldestDeno } from "../../raft/embed/open.ts";
import { oldest } from "../../tools/targets.ts";
import { missingBuiltins, type Oldest } from "./builtins.ts";

const root = new URL("../../", import.meta.url).pathname;
const modules = ["mod.ts", "raft/mod.ts", "kv/mod.ts", "raft/testing/mod.ts", "mapreduce/mod.ts", "shell/main.ts"];

const promised: Oldest = { deno: oldestDeno, nodejs: oldest.node, bun: oldest.bun };
/** The package for Node and Bun is made of the rest. */
const onlyOnDeno = /^(?:mapreduce|shell)\//;

/** What is there although the data says no. */
const brought: readonly (readonly [RegExp, string])[] = [
  [
    / Symbol\.(?:dispose|asyncDispose) /,
    "Node 22 defines both symbols, without the syntax, which is compiled away",
  ],
  [/ DisposableStack/, "tools/runtime.ts brings it along"],
  [/ ErrorEvent\.error /, "only read where there is no `process`, in web pages"],
];

const planted = `
  import { X509Certificate } from "node:crypto";
  export const hex = new Uint8Array(1).toHex();
  export const { escape } = RegExp;
  export const oid = (certificate: X509Certificate) => certificate.signatureAlgorithm;
  export const old = [[1].toSorted(), Iterator.from([1]).take(1), Object.groupBy([1], String)];
`;

Deno.test("no built-in is used that a promised runtime lacks", async () => {
  const oldestFor = (path: string): Oldest =>
    onlyOnDeno.test(path.slice(root.length)) ? { deno: oldestDeno } : promised;
  const paths = [...modules.map((path) => root + path), "/planted.ts"];
  const found = await missingBuiltins(paths, oldestFor, { "/planted.ts": planted });
  assertEquals(found.filter((use) => !brought.some(([pattern]) => pattern.test(use))), [
    "/planted.ts: RegExp.escape needs nodejs 24.0.0",
    "/planted.ts: Uint8Array.toHex needs nodejs 25.0.0",
    "/planted.ts: X509Certificate.signatureAlgorithm needs nodejs v24.9.0",
  ]);
});
