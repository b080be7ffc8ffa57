/**
 * If applying a log entry needed a built-in that a runtime lacks, all nodes on that runtime would stop, and would stop
 * again at the same entry after each restart. This test therefore checks the sources against the oldest supported
 * runtimes.
 */
import { assertEquals } from "@std/assert";
import { fileURLToPath } from "node:url";
import { oldestDeno } from "../../raft/server/open.ts";
import { oldest } from "../../tools/targets.ts";
import { missingBuiltins, type Oldest } from "./builtins.ts";

const root = fileURLToPath(new URL("../../", import.meta.url));
const modules = ["mod.ts", "raft/mod.ts", "kv/mod.ts", "raft/testing/mod.ts", "mapreduce/mod.ts", "shell/main.ts"];

const supported: Oldest = { deno: oldestDeno, nodejs: oldest.node, bun: oldest.bun };
/** These files are not part of the library for Node and Bun. */
const onlyOnDeno = /^(?:mapreduce\/|shell\/|kv\/http\/node\.ts$)/;

const probe = `
  import { X509Certificate } from "node:crypto";
  export const hex = new Uint8Array(1).toHex();
  export const { escape } = RegExp;
  export const oid = (certificate: X509Certificate) => certificate.signatureAlgorithm;
  export const old = [[1].toSorted(), Iterator.from([1]).take(1), Object.groupBy([1], String)];
`;

Deno.test("the sources use no built-in that a supported runtime lacks", async () => {
  const oldestFor = (path: string): Oldest => {
    // The probe shows that the check finds what a runtime lacks.
    if (path === "/probe.ts") return { nodejs: "22.10.0" };
    return onlyOnDeno.test(path.slice(root.length)) ? { deno: oldestDeno } : supported;
  };
  const paths = [...modules.map((path) => root + path), "/probe.ts"];
  const found = await missingBuiltins(paths, oldestFor, { "/probe.ts": probe });
  assertEquals(found, [
    "/probe.ts: RegExp.escape needs nodejs 24.0.0",
    "/probe.ts: Uint8Array.toHex needs nodejs 25.0.0",
    "/probe.ts: X509Certificate.signatureAlgorithm needs nodejs v24.9.0",
  ]);
});
