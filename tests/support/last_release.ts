/**
 * Loads the code of the last release for the simulator, on Deno, Node and Bun. No older release runs beside this code.
 *
 * @module
 */
import * as fs from "node:fs";
import * as os from "node:os";
import { pathToFileURL } from "node:url";
import { gunzipSync } from "node:zlib";
import type * as balsa from "../../mod.ts";
import { archiveOf, lastRelease } from "../releases/releases.ts";

/** The exports of a release. */
export type ReleaseModule = typeof balsa;

/** A bundle has its own class for a closed port, and would take the simulator's for silence. */
const refusalName = /name ?= ?"ConnectionRefusedError"/;
const recognizeRefusal = 'static[Symbol.hasInstance](error){return error?.name==="ConnectionRefusedError"}';

let loading: Promise<ReleaseModule> | undefined;

/** Loads the last release, once. Call it outside a simulation, because it does real I/O. */
export function importLastRelease(): Promise<ReleaseModule> {
  return loading ??= importBundle();
}

async function importBundle(): Promise<ReleaseModule> {
  const code = gunzipSync(fs.readFileSync(archiveOf(lastRelease, "bundle.js.gz"))).toString();
  const directory = fs.mkdtempSync(`${os.tmpdir()}/balsa-release-`);
  try {
    const path = `${directory}/${lastRelease}.mjs`;
    fs.writeFileSync(path, code.replace(refusalName, `$&;${recognizeRefusal}`));
    return await import(pathToFileURL(path).href);
  } finally {
    fs.rmSync(directory, { recursive: true });
  }
}
