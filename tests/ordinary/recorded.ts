/**
 * The recorded metrics of the releases: one file for each in `recorded/`, with a line for each cell.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { commits } from "../releases/releases.ts";
import type { Metrics } from "./cells.ts";

/** The releases from 0.2.0 on, oldest first. */
export const releases: string[] = Object.keys(commits).filter((name) => !name.startsWith("0.1.0"));

/** Returns the releases before `version`; all of them if it is not listed yet. */
export function releasesBefore(version: string): string[] {
  return releases.includes(version) ? releases.slice(0, releases.indexOf(version)) : releases;
}

const urlOf = (release: string) => new URL(`recorded/${release}.jsonl`, import.meta.url);

/** Returns a release's metrics by the name of the cell. */
export function readRecorded(release: string): Map<string, Metrics> {
  const lines = existsSync(urlOf(release)) ? Deno.readTextFileSync(urlOf(release)).trim().split("\n") : [];
  return new Map(lines.map((line) => JSON.parse(line)));
}

export function writeRecorded(release: string, metrics: Iterable<readonly [cell: string, Metrics]>): void {
  Deno.writeTextFileSync(urlOf(release), [...metrics].map((entry) => `${JSON.stringify(entry)}\n`).sort().join(""));
}
