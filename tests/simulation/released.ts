/**
 * Loads the code of earlier releases for the simulator, on Deno, Node and Bun.
 *
 * @module
 */
import * as fs from "node:fs";
import * as os from "node:os";
import { pathToFileURL } from "node:url";
import { gunzipSync } from "node:zlib";
import type * as balsa from "../../mod.ts";
import { archiveOf } from "../releases/releases.ts";

/** The releases that scenarios run beside today's code: the first with queues, and the last whose voters stop alone. */
export const scenarioReleases = { queues: "0.12.0", stops: "0.14.0" } as const;

/** A bundle has its own class for a closed port, and would take the simulator's for silence. */
const refusalName = /name ?= ?"ConnectionRefusedError"/;
const recognizeRefusal = 'static[Symbol.hasInstance](error){return error?.name==="ConnectionRefusedError"}';

const loaded = new Map<string, Promise<typeof balsa>>();

/** Loads a release, once. Call it outside a simulation, because it does real I/O. */
export function loadRelease(release = "0.7.0"): Promise<typeof balsa> {
  const loading = loaded.get(release) ?? load(release);
  loaded.set(release, loading);
  return loading;
}

async function load(release: string): Promise<typeof balsa> {
  const code = gunzipSync(fs.readFileSync(archiveOf(release, "bundle.js.gz"))).toString();
  const directory = fs.mkdtempSync(`${os.tmpdir()}/balsa-release-`);
  try {
    const path = `${directory}/${release}.mjs`;
    fs.writeFileSync(path, code.replace(refusalName, `$&;${recognizeRefusal}`));
    return await import(pathToFileURL(path).href);
  } finally {
    fs.rmSync(directory, { recursive: true });
  }
}
