/**
 * The seeded logs, and the recordings of what releases compute from them.
 *
 * A log is a function of its name and its cluster version. To cover a new feature, generate its commands only from its
 * version on: the logs of older versions, and so their recordings, then stay as they are.
 *
 * @module
 */
import { SeededRandom } from "../../../raft/testing/seeded_random.ts";
import type { Machines } from "./machines.ts";
import { mapReduceLog } from "./mapreduce_log.ts";
import { hashOf, type Run, Transcript } from "./replica.ts";
import { replicateLog } from "./replicate_log.ts";
import { shardsLog } from "./shards_log.ts";
import { storeLog } from "./store_log.ts";
import { archiveOf } from "../releases.ts";

export interface Log {
  readonly name: string;
  readonly clusterVersion: number;
  readonly write: (run: Run) => Promise<void>;
}

/** Returns the logs that a release with this cluster version can apply. */
export function logsUpTo(highestVersion: number): Log[] {
  const versions = Array.from({ length: highestVersion - 5 }, (_, at) => 6 + at);
  const logs = (machine: string, write: Log["write"], clusterVersions: readonly number[]): Log[] =>
    clusterVersions.map((clusterVersion) => ({
      name: `${machine}, cluster version ${clusterVersion}`,
      clusterVersion,
      write,
    }));
  return [
    ...logs("store", storeLog, versions),
    ...logs("shards", shardsLog, versions),
    ...logs("replicate()", replicateLog, [3, ...versions]),
    ...logs("MapReduce", mapReduceLog, versions),
  ];
}

export async function replay({ name, clusterVersion, write }: Log, machines: Machines): Promise<Transcript> {
  const transcript = new Transcript();
  await write({ machines, clusterVersion, transcript, random: new SeededRandom(name) });
  return transcript;
}

/** What is stored of a transcript. */
export interface Recording {
  readonly outcomes: readonly string[];
  readonly lines: number;
  readonly digest: string;
}

export function recordingOf({ lines, outcomes }: Transcript): Recording {
  return { outcomes: [...outcomes].sort(), lines: lines.length, digest: hashOf(lines.join("\n")) };
}

/** Returns the file that holds the recordings of a release, by the name of the log. */
export function recordingsFile(release: string): URL {
  return archiveOf(release, "replay.json");
}
