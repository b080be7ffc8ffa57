/**
 * `deno task bench:limits [PATTERN]` takes each row of `docs/limits.md` to its limit on three real nodes, beside a
 * small writer and a default lock. PATTERN is a regular expression for names such as `store/lease/sharded`. Linux only.
 *
 * `--small` only checks that trials work, also on a crowded machine: the election timeout is longer, and the herds and
 * the renewed locks have a fiftieth of the size that their rows state.
 *
 * It prints a Markdown table, row by row. The exit code is 1 if a limit does not hold, and 2 if no trial matches.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import { configFlags } from "../../support/deno_config.ts";
import { Subprocess } from "../../support/subprocess.ts";
import { peakMebibytesOf } from "../load.ts";
import { shownNumber } from "../report.ts";
import { disturbanceBy } from "./bystander.ts";
import { TrialCluster } from "./cluster.ts";
import { type Outcome, verdictOf } from "./outcome.ts";
import { type Layer, layers, type Target } from "./target.ts";
import type { Trial } from "./trial.ts";
import { trials } from "./trials/mod.ts";

const trialTimeoutMs = 180_000;
/** The bystander stays for an election timeout, because the end of a trial's connections is work for the nodes too. */
const aftermathMs = 600;
const columns = [
  "trial".padEnd(35),
  "result",
  "elections",
  "failed calls",
  "lock",
  "pause ms",
  "peak MiB",
  "seconds",
  "load",
];
const trialCommand = [Deno.execPath(), "run", "-A", ...await configFlags(), import.meta.resolve("./trial_process.ts")];

function printRow(cells: readonly (string | number)[]): void {
  const padded = columns.map(({ length }, at) => {
    const cell = cells[at] ?? "";
    return typeof cell === "number" ? shownNumber(Math.round(cell)).padStart(length) : cell.padEnd(length);
  });
  console.log(`| ${padded.join(" | ")} |`);
}

async function runProcess({ name }: Trial, target: Target): Promise<Pick<Outcome, "hasPassed" | "note">> {
  // A herd stands for 200 machines. In one process, its garbage collector would take the cores away from the nodes.
  const priority = name.startsWith("herd/") && !target.isSmall ? ["nice", "-n", "10"] : [];
  await using child = new Subprocess([...priority, ...trialCommand, name, JSON.stringify(target)]);
  const code = await child.exit(trialTimeoutMs).catch(() => null);
  if (code === null) return { hasPassed: false, note: `not finished after ${trialTimeoutMs} ms` };
  return { hasPassed: code === 0, note: (code === 0 ? child.output : child.printed).trim() };
}

async function measure(trial: Trial, cluster: TrialCluster): Promise<Outcome> {
  const target = await cluster.target();
  const term = await cluster.term();
  let result = { hasPassed: false, note: "" };
  const disturbance = await disturbanceBy(target, async () => {
    result = await runProcess(trial, target);
    await sleep(aftermathMs);
  });
  const killed = trial.killsLeader ? target.leader : undefined;
  const expectedTerm = trial.killsLeader ? term + 1 : term;
  const elections = await cluster.term(killed).catch(() => NaN) - expectedTerm;
  const peaks = cluster.pids.map(peakMebibytesOf).filter(Number.isFinite);
  return { ...result, ...disturbance, elections, peakMebibytes: Math.max(...peaks) };
}

/** Runs a trial and prints its row. Returns whether the page is right. */
async function report(trial: Trial, layer: Layer, starting: Promise<TrialCluster>): Promise<boolean> {
  const name = `${trial.name}/${layer}`;
  const startMs = performance.now();
  try {
    const cluster = await starting;
    const outcome = await measure(trial, cluster);
    const { hasPassed, note, elections, failedCalls, lock, pauseMs, peakMebibytes } = outcome;
    const verdict = verdictOf(outcome, trial);
    const metrics = [elections, failedCalls, lock, pauseMs, peakMebibytes, (performance.now() - startMs) / 1000];
    printRow([name, verdict, ...metrics, hasPassed ? note : ""]);
    if (!hasPassed) console.error(note);
    if (verdict === "FAILS") console.error(cluster.logs);
    return verdict !== "FAILS";
  } catch (error) {
    printRow([name, "FAILS"]);
    console.error(error);
    return false;
  }
}

/** Runs trials on one cluster. After a failure, the remaining ones get a new cluster. */
async function runTogether(layer: Layer, group: readonly Trial[]): Promise<void> {
  const remaining = [...group];
  while (remaining.length > 0) {
    const starting = TrialCluster.start(layer, isSmall, remaining[0]?.ownCluster);
    await using _cluster = await starting.catch(() => null);
    for (let trial = remaining.shift(); trial !== undefined; trial = remaining.shift()) {
      if (await report(trial, layer, starting)) continue;
      Deno.exitCode = 1;
      break;
    }
  }
}

const isSmall = Deno.args.includes("--small");
const patterns = Deno.args.filter((word) => word !== "--small");
const pattern = new RegExp(patterns[0] ?? "");
const selectedFor = (layer: Layer): Trial[] =>
  trials.filter((trial) => trial.layers.includes(layer) && pattern.test(`${trial.name}/${layer}`));

if (patterns.length > 1 || layers.flatMap(selectedFor).length === 0) {
  console.error(
    `Cannot select trials: give one pattern that matches some of ${trials.map(({ name }) => name).join(", ")}`,
  );
  Deno.exit(2);
}
printRow(columns);
printRow(columns.map(({ length }) => "-".repeat(length)));
for (const layer of layers) {
  const selected = selectedFor(layer);
  await runTogether(layer, selected.filter(({ ownCluster }) => ownCluster === undefined));
  for (const trial of selected) if (trial.ownCluster !== undefined) await runTogether(layer, [trial]);
}
