/**
 * `deno task bench`: benchmarks clusters of local processes, and compares them with a baseline measured in the same
 * run: a replicated append without Raft (`bare_append.ts`). See `sizes.ts` for the arguments.
 *
 * @module
 */
import { writeChart } from "./chart.ts";
import { pageHtml } from "./page.ts";
import { showStep } from "./progress.ts";
import { type Findings, tableText } from "./report.ts";
import { against } from "./sections/against.ts";
import { agedStart, largeStart } from "./sections/aged_start.ts";
import { collections } from "./sections/collections.ts";
import { commands } from "./sections/commands.ts";
import { concurrency } from "./sections/concurrency.ts";
import { embedded } from "./sections/embedded.ts";
import { expiry, steadyExpiry } from "./sections/expiry.ts";
import { busyFailover, failover } from "./sections/failover.ts";
import { clerkCount, keyCount, logLength, memberCount, oneKey, valueSizes } from "./sections/growth.ts";
import { distance } from "./sections/distance.ts";
import { http } from "./sections/http.ts";
import { idle } from "./sections/idle.ts";
import { locks } from "./sections/locks.ts";
import { queue } from "./sections/queue.ts";
import { mapReduce } from "./sections/mapreduce.ts";
import { metrics } from "./sections/metrics.ts";
import { mixes } from "./sections/mixes.ts";
import { catchUp, start } from "./sections/nodes.ts";
import { nonVoters } from "./sections/non_voters.ts";
import { overload } from "./sections/overload.ts";
import { paste } from "./sections/paste.ts";
import { leaderStall } from "./sections/leader_stall.ts";
import { reconnects } from "./sections/reconnects.ts";
import { reactions } from "./sections/reactions.ts";
import { reads } from "./sections/reads.ts";
import { relay } from "./sections/relay.ts";
import { releases } from "./sections/releases.ts";
import { slowCatchUp } from "./sections/slow_catch_up.ts";
import { shardJoin } from "./sections/shard_join.ts";
import { shortPrograms } from "./sections/short_programs.ts";
import { steady, steadyBulk, steadyMap, steadyRecovery, steadySingle, steadyTables } from "./sections/steady.ts";
import { tls } from "./sections/tls.ts";
import { idleWatches, watches } from "./sections/watches.ts";
import { web } from "./sections/web.ts";
import { wide } from "./sections/wide.ts";
import { type BenchArguments, benchArguments, type Sizes, usage } from "./sizes.ts";

const sections: Readonly<Record<string, (sizes: Sizes) => Promise<Findings>>> = {
  "concurrency": concurrency,
  "reads": reads,
  "mixes": mixes,
  "steady": steady,
  "steady-single": steadySingle,
  "steady-bulk": steadyBulk,
  "steady-recovery": steadyRecovery,
  "steady-tables": steadyTables,
  "steady-map": steadyMap,
  "tls": tls,
  "relay": relay,
  "reactions": reactions,
  "watches": watches,
  "idle-watches": idleWatches,
  "locks": locks,
  "queue": queue,
  "http": http,
  "web": web,
  "embedded": embedded,
  "collections": collections,
  "wide": wide,
  "short-programs": shortPrograms,
  "expiry": expiry,
  "steady-expiry": steadyExpiry,
  "log-length": logLength,
  "keys": keyCount,
  "clerks": clerkCount,
  "value-sizes": valueSizes,
  "one-key": oneKey,
  "members": memberCount,
  "non-voters": nonVoters,
  "start": start,
  "aged-start": agedStart,
  "large-start": largeStart,
  "idle": idle,
  "metrics": metrics,
  "catch-up": catchUp,
  "slow-catch-up": slowCatchUp,
  "failover": failover,
  "busy-failover": busyFailover,
  "overload": overload,
  "commands": commands,
  "reconnects": reconnects,
  "leader-stall": leaderStall,
  "distance": distance,
  "shard-join": shardJoin,
  "mapreduce": mapReduce,
  "paste": paste,
  "releases": releases,
};

const parts = Object.keys(sections).join(", ");

/**
 * Creates a temporary directory for everything the benchmark stores. A helper process removes the directory when this
 * process exits, even after a signal or an error.
 */
async function useTempDirectory(): Promise<void> {
  const directory = await Deno.makeTempDir({ prefix: "balsa-bench-" });
  Deno.env.set("TMPDIR", directory);
  // The helper's stdin closes when this process exits. The helper then waits for the nodes to exit, because a node that
  // is still starting would recreate its directory.
  const script =
    `trap "" HUP INT TERM; cat; while left=$(pgrep -f "$0"); [ "\${left:-$$}" != $$ ]; do sleep 0.1; done; rm -rf "$0"`;
  new Deno.Command("sh", { args: ["-c", script, directory], stdin: "piped", stdout: "null" }).spawn().unref();
}

async function run({ sizes, only, against: peers, json, html, chart }: BenchArguments): Promise<void> {
  const unknown = only.filter((name) => !(name in sections));
  if (unknown.length > 0) {
    throw new Error(`Cannot run ${unknown.join(", ")}: the parts are ${parts}`);
  }
  const chosen = peers === null ? sections : { against: (sizes: Sizes) => against(peers, sizes) };
  await useTempDirectory();
  const found: (Findings & { readonly name: string })[] = [];
  for (const [name, section] of Object.entries(chosen)) {
    if (only.length > 0 && !only.includes(name)) continue;
    showStep(name);
    const findings = await section(sizes);
    found.push({ name, ...findings });
    for (const table of findings.tables) console.log(tableText(table));
  }
  const machine = { os: Deno.build.os, processors: navigator.hardwareConcurrency, deno: Deno.version.deno };
  if (json !== undefined) await Deno.writeTextFile(json, JSON.stringify({ machine, sizes, sections: found }, null, 2));
  const title = `Balsa on ${machine.os}, ${machine.processors} processors, Deno ${machine.deno}`;
  if (html !== undefined) await Deno.writeTextFile(html, pageHtml(title, found));
  const [comparison] = found.flatMap(({ charts }) => charts);
  if (chart !== undefined && comparison !== undefined) await writeChart(chart, comparison);
}

if (import.meta.main) {
  let args: BenchArguments;
  try {
    args = benchArguments(Deno.args);
  } catch (error) {
    console.error(`${error instanceof Error ? error.message : error}\n\n${usage}\n\nParts: ${parts}`);
    Deno.exit(2);
  }
  await run(args);
}
