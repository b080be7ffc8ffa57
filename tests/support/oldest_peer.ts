/**
 * Loads the code of 0.15.0 for the simulator, on Deno, Node and Bun. It is the oldest release that runs beside this
 * code, and unlike this code it can still write the data of cluster versions 3 to 9.
 *
 * @module
 */
import * as fs from "node:fs";
import * as os from "node:os";
import { pathToFileURL } from "node:url";
import { gunzipSync } from "node:zlib";
import type { KvMachine } from "../../kv/machine/machine.ts";
import type * as balsa from "../../mod.ts";
import { type Archive, archiveOf, oldestPeer } from "../releases/releases.ts";

/** The exports of a release. */
export type ReleaseModule = typeof balsa;

/** A bundle has its own class for a closed port, and would take the simulator's for silence. */
const refusalName = /name ?= ?"ConnectionRefusedError"/;
const recognizeRefusal = 'static[Symbol.hasInstance](error){return error?.name==="ConnectionRefusedError"}';

/** 0.15.0 with its state machine, for checkers that must see every command. */
export type OldestPeer = ReleaseModule & { readonly KvMachine: typeof KvMachine };

let loading: Promise<OldestPeer> | undefined;

/** Loads 0.15.0, once. Call it outside a simulation, because it does real I/O. */
export function importOldestPeer(): Promise<OldestPeer> {
  loading ??= importBundle(oldestPeer, "bundle.js.gz", "export { KvMachine };");
  return loading;
}

/** Loads a bundle of a release, with `addition` appended to its code. */
export async function importBundle<Module>(release: string, bundle: Archive, addition = ""): Promise<Module> {
  const code = gunzipSync(fs.readFileSync(archiveOf(release, bundle))).toString();
  const directory = fs.mkdtempSync(`${os.tmpdir()}/balsa-release-`);
  try {
    const path = `${directory}/${release}.mjs`;
    fs.writeFileSync(path, code.replace(refusalName, `$&;${recognizeRefusal}`) + addition);
    return await import(pathToFileURL(path).href);
  } finally {
    fs.rmSync(directory, { recursive: true });
  }
}
