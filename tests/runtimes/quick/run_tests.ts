/**
 * Runs test files that were written for Deno on another runtime, built with the options of the npm package.
 *
 * @module
 */
import { assert } from "@std/assert";
import { build, type Plugin, stop } from "npm:esbuild@0.28.2";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { forNode, rootPath } from "../../../tools/targets.ts";
import { freePorts } from "../../support/free_ports.ts";
import type { Outcome } from "./runner.ts";

const runner = "tests/runtimes/quick/runner";
const standIn = JSON.stringify(join(rootPath, "tests/runtimes/quick/deno_stand_in.ts"));

const withoutDeno: Plugin = {
  name: "without Deno",
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^@std\// }, ({ path }) => {
      const [, name, module = "mod"] = path.replaceAll("-", "_").split("/");
      return { path: join(rootPath, `without_jsr/std_${name}/${module}.ts`) };
    });
    onResolve({ filter: /^@balsa\/balsa$/ }, () => ({ path: join(rootPath, "mod.ts") }));
    onResolve({ filter: /\/free_ports\.ts$/ }, () => ({ path: join(rootPath, "tests/runtimes/quick/free_ports.ts") }));
    onResolve({ filter: /^(npm:|jsr:|@cliffy\/)/ }, ({ path }) => ({ path, namespace: "package" }));
    // As CommonJS, the module satisfies any named import.
    onLoad({ filter: /./, namespace: "package" }, ({ path }) => ({
      contents: `module.exports = require(${standIn}).needsDeno(${JSON.stringify(path)});`,
      resolveDir: rootPath,
    }));
    onLoad({ filter: /\.ts$/ }, async ({ path }) => {
      const isLibrary = /^(kv|raft)\//.test(path.slice(rootPath.length));
      if (isLibrary || dirname(path) === import.meta.dirname) return undefined;
      const source = (await Deno.readTextFile(path))
        // The tests of the wire protocol then use this runtime's sockets.
        .replaceAll("import { DenoNetwork }", "import { NodeNetwork as DenoNetwork }")
        // It names a source file for `import()` or for a subprocess.
        .replaceAll("import.meta.resolve", 'needsDeno("the TypeScript sources")')
        // Tests find their fixtures beside the source.
        .replaceAll("import.meta.url", JSON.stringify(pathToFileURL(path)))
        .replaceAll("import.meta.dirname", JSON.stringify(dirname(path)));
      const prelude = source.includes("Deno") ? `import { needsDeno, standIn as Deno } from ${standIn};` : "";
      return { contents: prelude + source.replace(/^#!.*/, ""), loader: "ts" };
    });
  },
};

/** Runs the quick tests of `files`, which are relative to the repository. `command` starts the runtime. */
export async function runQuickTests(command: readonly string[], files: readonly string[]): Promise<Outcome[]> {
  using stack = new DisposableStack();
  const outdir = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  await Deno.writeTextFile(`${outdir}/package.json`, '{ "type": "module" }');
  await build({
    ...forNode,
    entryPoints: [`${runner}.ts`, ...files],
    outbase: ".",
    outdir,
    splitting: true,
    plugins: [withoutDeno],
    logLevel: "error",
  }).finally(stop);

  const report = `${outdir}/report.jsonl`;
  await Deno.writeTextFile(report, "");
  const [program = "", ...flags] = command;
  const { stdout, stderr } = await new Deno.Command(program, {
    args: [...flags, `${outdir}/${runner}.js`, report, ...files],
    cwd: rootPath,
    env: {
      SKIP_SLOW_TESTS: "1",
      SKIP_QUICK_TESTS: "0",
      QUICK_TESTS: "1",
      // `testNeeding` cannot look for programs here, and must skip their tests.
      REQUIRE_PROGRAMS: "0",
      RESERVED_PORTS: freePorts(100).join(),
      NO_COLOR: "1",
      TMPDIR: outdir,
    },
  }).output();
  const lines = (await Deno.readTextFile(report)).split("\n").filter((line) => line !== "");
  const outcomes = lines.map((line): Outcome => JSON.parse(line));
  assert(
    new TextDecoder().decode(stdout).includes("All files have run"),
    `The run ended early, after ${outcomes.at(-1)?.name}:\n${new TextDecoder().decode(stderr).slice(-4_000)}`,
  );
  return outcomes;
}
