/**
 * What test files see as `Deno` on Node and Bun. The library does not see it, and so detects the real runtime.
 *
 * @module
 */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import process from "node:process";

/** A test or a step. */
export interface Definition {
  readonly name: string;
  readonly ignore?: boolean;
  readonly fn: (context: { step(...parts: Part[]): Promise<boolean> }) => unknown;
}

/** An argument of `Deno.test` or of `step`. */
export type Part = string | Partial<Definition> | Definition["fn"];

/** Accepts every overload of `Deno.test`. */
export function definitionOf(parts: readonly Part[]): Definition {
  const fields = parts.map((part) => {
    if (typeof part === "string") return { name: part };
    return typeof part === "function" ? { fn: part } : part;
  });
  return Object.assign({}, ...fields);
}

/** The tests that have not run yet. */
export const registered: Definition[] = [];

/** What the running test has asked for in vain. The test may catch or wrap the error, so the error alone does not show it. */
export const missing = new Set<string>();

/** Thrown by {@link needsDeno}. */
export class NeedsDenoError extends Error {}

/** Records that the running test needs something that only Deno has, and throws. */
export function needsDeno(feature: string): never {
  missing.add(feature);
  throw new NeedsDenoError(feature);
}

const supported = {
  test: (...parts: Part[]) => void registered.push(definitionOf(parts)),
  args: [],
  pid: process.pid,
  build: { os: process.platform },
  env: { get: (name: string) => process.env[name], has: (name: string) => name in process.env },
  makeTempDir: () => fs.promises.mkdtemp(`${tmpdir()}/balsa-`),
  makeTempDirSync: () => fs.mkdtempSync(`${tmpdir()}/balsa-`),
  mkdir: fs.promises.mkdir,
  remove: (path: string) => fs.promises.rm(path, { recursive: true }),
  removeSync: (path: string) => fs.rmSync(path, { recursive: true }),
  readTextFile: (path: string) => fs.promises.readFile(path, "utf8"),
  readTextFileSync: (path: string) => fs.readFileSync(path, "utf8"),
  writeTextFile: (path: string, text: string, options?: unknown) =>
    options === undefined ? fs.promises.writeFile(path, text) : needsDeno("options of Deno.writeTextFile"),
};

/** Any member that is not listed above marks the running test as one that needs Deno. */
export const standIn = new Proxy(supported, {
  get: (target, name) => Reflect.get(target, name) ?? needsDeno(`Deno.${String(name)}`),
});
