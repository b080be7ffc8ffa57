/**
 * `deno task test:kill-campaign`: injects faults into real processes and real files, and prints statistics.
 *
 *     deno task test:kill-campaign [--kills N] [--power-losses N] [--io-operations N] [--jobs N] [--deploys N] [--seed S]
 *
 * If none of the four counts is given, the task runs 200 kills and 20 power losses of the whole cluster. It also makes
 * each of the first 500 file operations of a workload fail, once with EIO and once with ENOSPC. Finally, it runs 50,000
 * jobs of a queue while workers and leaders are killed. `--deploys` restarts three instances in turn, under jobs that
 * outlast the grace period. The exit code is 1 if a violation is found.
 *
 * @module
 */
import { CommandLine, runProgram } from "../support/command_line.ts";
import { type CrashCampaign, runCrashCampaign } from "./crash_campaign.ts";
import { runIoCampaign } from "./io_campaign.ts";
import { runDeployCampaign } from "./deploy_campaign.ts";
import { runQueueCampaign } from "./queue_campaign.ts";

const usage = "Usage: deno task test:kill-campaign [--kills N] [--power-losses N] [--io-operations N] [--jobs N] " +
  "[--deploys N] [--seed S]";

function report(title: string, startedMs: number, statistics: readonly string[], problems: readonly string[]): void {
  console.log(`${title} in ${((performance.now() - startedMs) / 1000).toFixed(1)} s: ${statistics.join(", ")}`);
  console.log(problems.length === 0 ? "  no problems" : `  ${problems.length} PROBLEMS`);
  for (const problem of problems.slice(0, 10)) console.log(`  ${problem}`);
}

async function crash(campaign: CrashCampaign): Promise<boolean> {
  const startedMs = performance.now();
  const outcome = await runCrashCampaign(campaign);
  const { kills, leaderKills, powerLosses, acknowledged, unknown, reads, problems } = outcome;
  const title = kills > 0 ? `${kills} kills (${leaderKills} of leaders)` : `${powerLosses} power losses of all nodes`;
  const statistics = [`${acknowledged} writes acknowledged`, `${unknown} with unknown outcome`, `${reads} reads`];
  report(title, startedMs, statistics, problems);
  return problems.length === 0;
}

async function failOperations(operations: number): Promise<boolean> {
  const startedMs = performance.now();
  const outcome = await runIoCampaign({ from: 1, to: operations, step: 1 });
  const { injected, notStarted, stopped, survived, acknowledged, problems } = outcome;
  report(`EIO and ENOSPC at each of the first ${operations} file operations (${injected} runs)`, startedMs, [
    `${stopped} stopped`,
    `${survived} continued`,
    `${notStarted} did not start`,
    `${acknowledged} writes acknowledged and verified`,
  ], problems);
  return problems.length === 0;
}

async function runJobs(jobs: number, seed: number): Promise<boolean> {
  const startedMs = performance.now();
  const { workerKills, leaderKills, interrupted, problems } = await runQueueCampaign(jobs, seed);
  const statistics = [
    `${workerKills} workers killed`,
    `${leaderKills} leaders killed`,
    `${interrupted} jobs interrupted`,
  ];
  report(`${jobs} jobs of a queue`, startedMs, statistics, problems);
  return problems.length === 0;
}

async function redeploy(deploys: number): Promise<boolean> {
  const startedMs = performance.now();
  const { handBacks, problems } = await runDeployCampaign(deploys);
  report(`${deploys} deploys of three instances`, startedMs, [`${handBacks} jobs handed back`], problems);
  return problems.length === 0;
}

async function main(): Promise<number> {
  const counts = ["kills", "power-losses", "io-operations", "jobs", "deploys"] as const;
  const line = new CommandLine(Deno.args, { options: [...counts, "seed"] });
  const isAll = counts.every((name) => line.string(name) === undefined);
  const kills = line.integer("kills", 0) ?? (isAll ? 200 : 0);
  const powerLosses = line.integer("power-losses", 0) ?? (isAll ? 20 : 0);
  const operations = line.integer("io-operations", 0) ?? (isAll ? 500 : 0);
  const jobs = line.integer("jobs", 0) ?? (isAll ? 50_000 : 0);
  const deploys = line.integer("deploys", 0) ?? (isAll ? 20 : 0);
  const seed = line.integer("seed", 0) ?? 1;
  const outcomes: boolean[] = [];
  if (kills > 0) outcomes.push(await crash({ kills, powerLosses: 0, seed }));
  if (powerLosses > 0) outcomes.push(await crash({ kills: 0, powerLosses, seed }));
  if (operations > 0) outcomes.push(await failOperations(operations));
  if (jobs > 0) outcomes.push(await runJobs(jobs, seed));
  if (deploys > 0) outcomes.push(await redeploy(deploys));
  return outcomes.every(Boolean) ? 0 : 1;
}

if (import.meta.main) await runProgram(usage, main);
