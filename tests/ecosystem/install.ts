/**
 * Installs the packed tarball beside real packages from npm, and the recipes for frameworks.
 *
 * @module
 */
import { globSync } from "node:fs";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { buildPackage } from "../../tools/npm.ts";
import { Program } from "./program.ts";

const versions = {
  "@fastify/cookie": "11.1.6",
  "@fastify/session": "11.2.2",
  "@keyv/test-suite": "2.1.2",
  "@opentelemetry/api": "1.10.0",
  "@sveltejs/adapter-node": "6.0.7",
  "@sveltejs/kit": "3.7.1",
  "@sveltejs/vite-plugin-svelte": "7.5.0",
  "@types/express-session": "1.19.0",
  "cacheable": "4.0.0",
  "dataloader": "2.2.3",
  "express": "5.3.0",
  "express-rate-limit": "8.7.6",
  "express-session": "1.19.0",
  "fastify": "5.12.13",
  "fastq": "1.20.5",
  "hono": "5.0.10",
  "jest": "30.5.2",
  "jsdom": "31.3.0",
  "keyv": "5.6.0",
  "keyv6": "npm:keyv@6.3.0",
  "next": "16.5.3",
  "nitropack": "2.14.0",
  "node-cron": "4.7.0",
  "p-queue": "10.0.0",
  "p-queue8": "npm:p-queue@8.1.1",
  "pino": "10.4.0",
  "react": "19.3.1",
  "react-dom": "19.3.1",
  "svelte": "5.67.0",
  "typescript": "7.1.2",
  "unstorage": "1.17.6",
  "valibot": "1.6.0",
  "vite": "8.4.6",
  "vitest": "5.1.2",
  "zod": "4.7.4",
};

export type Package = keyof typeof versions;

/** Creates a project in `cwd`, and returns the path of Node. */
export async function install(cwd: string, packages: readonly Package[]): Promise<string> {
  const named = Object.fromEntries(packages.map((name) => [name, versions[name]]));
  writeFiles(cwd, { "package.json": JSON.stringify({ dependencies: { "@balsa/balsa": "file:balsa.tgz", ...named } }) });
  await buildPackage(`${cwd}/balsa.tgz`);
  // Keyv's suite depends on sqlite3, which it does not load, and whose script would compile it.
  await new Program(["npm", "install", "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund"], cwd)
    .succeeds();
  const found = await new Program(["npx", "--yes", "--prefer-offline", "node@26.15.1", "-p", "process.execPath"], cwd)
    .succeeds();
  return /^\/.*/m.exec(found)?.[0] ?? "";
}

export function writeFiles(cwd: string, files: Record<string, string>): void {
  for (const [name, text] of Object.entries(files)) {
    Deno.mkdirSync(dirname(`${cwd}/${name}`), { recursive: true });
    Deno.writeTextFileSync(`${cwd}/${name}`, text);
  }
}

/** Returns the programs of a page by their file names. Each takes its node from the `BALSA_*` variables. */
export function programsOf(page: string): Record<string, string> {
  const text = Deno.readTextFileSync(new URL(`../../${page}`, import.meta.url));
  const blocks = [...text.matchAll(/`([\w./+]+)`:\n\n```js\n([^]*?)^```/gm)];
  return Object.fromEntries(blocks.map(([, name, program = ""]) => [name, withNodeFromEnv(program)]));
}

/** Like {@link programsOf}, for `docs/frameworks.md` and the files of `examples/frameworks/`. */
export function frameworkPrograms(): Record<string, string> {
  const cwd = fileURLToPath(new URL("../../examples/frameworks/", import.meta.url));
  const files = globSync("**/*.{js,mjs}", { cwd })
    .map((name) => [name, withNodeFromEnv(Deno.readTextFileSync(cwd + name))]);
  return { ...Object.fromEntries(files), ...programsOf("docs/frameworks.md") };
}

/** Changes a program as the guide says for several instances. That also keeps it off the default port. */
function withNodeFromEnv(program: string): string {
  const changed = program.replace('dataDir: "./data/web"', "...nodeFromEnv()");
  return changed === program ? program : `import { nodeFromEnv } from "@balsa/balsa";\n${changed}`;
}
