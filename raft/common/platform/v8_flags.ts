/**
 * The V8 flags of this process. V8 does not report them, so they are taken from where the runtime found them. A flag
 * that cannot be read counts as not set.
 *
 * @module
 */
import process from "node:process";
import { readSystemFile } from "./system_files.ts";

/** Returns the flags in one string, in the order in which they apply. Bun has none. */
export function v8Flags(): string {
  const isNode = globalThis.navigator?.userAgent?.startsWith("Node.js");
  if (isNode) return [process.env["NODE_OPTIONS"], ...process.execArgv].join(" ");
  return typeof Deno === "undefined" ? "" : [denoVariable(), ...denoOptions()].join(" ");
}

function denoVariable(): string | undefined {
  const variable = "DENO_V8_FLAGS";
  return Deno.permissions.querySync({ name: "env", variable }).state === "granted" ? Deno.env.get(variable) : "";
}

/** Deno leaves `process.execArgv` empty. The last words of its command line are the program's own arguments. */
function denoOptions(): string[] {
  // Each word ends with a null character.
  const words = readSystemFile("/proc/self/cmdline").split("\0").slice(0, -1 - Deno.args.length);
  return words.filter((word) => word.startsWith("--v8-flags="));
}

/** Returns the number that a flag sets. The last occurrence counts, and 0 means the default. */
export function numberOfFlag(name: string, flags: string = v8Flags()): number | undefined {
  const last = [...flags.replaceAll("_", "-").matchAll(new RegExp(`--${name}=(\\d+)`, "g"))].at(-1);
  return Number(last?.[1]) || undefined;
}
