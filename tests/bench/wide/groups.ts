/**
 * The rows of the part "wide". A row's full name is `GROUP.ROW`.
 *
 * @module
 */
import type { Group } from "./row.ts";
import { election, three, tls } from "./rows/cluster.ts";
import { cli, mapReduce } from "./rows/commands.ts";
import { denoKv } from "./rows/deno_kv.ts";
import { burst, coll, embedded } from "./rows/embedded.ts";
import { http } from "./rows/http.ts";
import { live } from "./rows/live.ts";
import { adapters, net } from "./rows/network.ts";
import { queue } from "./rows/queue.ts";
import { connected, repl } from "./rows/replicate.ts";
import { shard } from "./rows/shards.ts";

export const groups: Readonly<Record<string, Group>> = {
  embedded,
  coll,
  burst,
  net,
  adapters,
  live,
  queue,
  three,
  tls,
  election,
  http,
  denokv: denoKv,
  shard,
  repl,
  connect: connected,
  cli,
  mapreduce: mapReduce,
};

/** Returns the rows that `names` selects, by group. A name is that of a group or a row; no name selects all. */
export function selectRows(names: readonly string[]): Map<string, string[]> {
  const unknown = new Set(names);
  const selected = new Map<string, string[]>();
  for (const [group, rows] of Object.entries(groups)) {
    const isWhole = names.length === 0 || unknown.delete(group);
    const chosen = Object.keys(rows).filter((row) => unknown.delete(`${group}.${row}`) || isWhole);
    if (chosen.length > 0) selected.set(group, chosen);
  }
  if (unknown.size === 0) return selected;
  const known = Object.entries(groups).map(([group, rows]) => `\n  ${group}: ${Object.keys(rows).join(", ")}`);
  throw new Error(`Cannot run ${[...unknown].join(", ")}: give GROUP or GROUP.ROW, of these:${known.join("")}`);
}
