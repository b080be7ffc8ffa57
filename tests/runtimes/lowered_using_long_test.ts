/**
 * For browsers, esbuild compiles `using` to code that keeps a block's error in a variable of the function, and
 * never resets it. If a loop catches that error and enters the block again, the block throws the old error although it
 * succeeded. Such a block must be a function of its own.
 */
import { assertEquals } from "@std/assert";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import ts from "npm:typescript@6.0.3";
import { rootPath } from "../../tools/targets.ts";

function isRetried(declaration: ts.Node): boolean {
  let isCaught = false;
  for (let node = declaration; node.parent !== undefined && !ts.isFunctionLike(node); node = node.parent) {
    if (isCaught && ts.isIterationStatement(node, false)) return true;
    const { parent } = node;
    isCaught ||= ts.isTryStatement(parent) && parent.tryBlock === node && parent.catchClause !== undefined;
  }
  return false;
}

function retriedUsings(path: string, text: string): string[] {
  if (!text.includes("using ")) return [];
  const found: string[] = [];
  const visit = (node: ts.Node): void => {
    const isUsing = ts.isVariableDeclarationList(node) && (node.flags & ts.NodeFlags.Using) !== 0;
    if (isUsing && isRetried(node)) found.push(`${path}: ${node.getText()}`);
    ts.forEachChild(node, visit);
  };
  visit(ts.createSourceFile(path, text, ts.ScriptTarget.Latest, true));
  return found;
}

Deno.test("no loop catches an error from a block with `using`, which esbuild would compile wrongly", () => {
  const probe = `
    for (;;) try { using a = f(); } catch {}
    while (x) try { if (y) { await using b = f(); } } catch {}
    try { for (;;) { using c = f(); } } catch {}
    for (;;) try { g(() => { using d = f(); }); } catch {}`;
  assertEquals(retriedUsings("probe.ts", probe), ["probe.ts: using a = f()", "probe.ts: await using b = f()"]);

  const paths = ["raft", "kv", "web", "shell", "mapreduce"]
    .flatMap((folder) => readdirSync(join(rootPath, folder), { recursive: true }).map((name) => `${folder}/${name}`))
    .filter((path) => path.endsWith(".ts"));
  assertEquals(paths.flatMap((path) => retriedUsings(path, readFileSync(join(rootPath, path), "utf8"))), []);
});
