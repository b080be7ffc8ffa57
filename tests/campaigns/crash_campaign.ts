/**
 * Kills real processes under load, one at a time or all together. At the end, every acknowledged write must be present
 * exactly once, and the history must be linearizable.
 *
 * @module
 */
import { SeededRandom } from "../../raft/testing/mod.ts";
import { type NodeSettings, toArguments } from "../../shell/process/node_settings.ts";
import { Load, type LoadReport } from "./load.ts";
import { ProcessCluster, type ProcessClusterOptions } from "../support/process_cluster.ts";
import { until } from "../support/until.ts";

/** Options of {@link runCrashCampaign}. */
export interface CrashCampaign {
  /** The number of times that a single process is killed with SIGKILL. */
  readonly kills: number;
  /** The number of times that all nodes lose power, which discards their unsynced writes. */
  readonly powerLosses: number;
  /** The seed that determines when faults happen and which nodes they hit. */
  readonly seed: number;
  /** How to start the nodes. By default they run `campaign_node.ts`. */
  readonly nodes?: ProcessClusterOptions;
  /** Called after each fault. */
  readonly onProgress?: (done: number, acknowledged: number) => void;
}

/** The result of a campaign. */
export interface CrashReport extends LoadReport {
  /** The number of processes that were killed individually. */
  readonly kills: number;
  /** The number of kills that targeted the leader. */
  readonly leaderKills: number;
  /** The number of power losses of the whole cluster. */
  readonly powerLosses: number;
}

/** Longest pause between two kills, in milliseconds. */
const maxPauseMs = 400;

/**
 * Every second kill and every power loss is delayed until more than this many writes have been acknowledged since the
 * previous fault. Killing an idle node would prove nothing.
 */
const writesBefore = 30;

/** Maximum downtime of a killed node, in milliseconds. */
const maxAwayMs = 300;

/** Returns the command line that runs `campaign_node.ts`. */
function commandLine(kind: "real" | "unsynced", settings: NodeSettings): string[] {
  const script = new URL("./campaign_node.ts", import.meta.url).href;
  return ["run", "--quiet", "--no-prompt", "--no-config", "--no-lock", "-A", script, kind, ...toArguments(settings)];
}

/** Runs a campaign on three nodes. */
export async function runCrashCampaign(campaign: CrashCampaign): Promise<CrashReport> {
  const { kills, powerLosses, seed, onProgress } = campaign;
  const random = new SeededRandom(`crashes ${seed}`);
  const kind = powerLosses > 0 ? "unsynced" : "real";
  await using nodes = ProcessCluster.start(
    campaign.nodes ?? { commandLine: (settings) => commandLine(kind, settings) },
  );
  await nodes.leader();
  const load = new Load(nodes.addresses, seed);
  let leaderKills = 0;
  let before = load.acknowledged;
  for (let done = 0; done < kills; done++) {
    await pause(random.between(0, maxPauseMs));
    // On a busy machine kills could follow each other so fast that nothing is ever acknowledged.
    if (done % 2 === 0) await until("writes", () => load.acknowledged > before + writesBefore);
    before = load.acknowledged;
    // Every second kill targets the leader, if there is one.
    const leader = done % 2 === 0 ? await nodes.leader(5_000).catch(() => "") : "";
    const victim = leader === "" ? random.pick(nodes.ids) : leader;
    if (leader !== "") leaderKills++;
    await nodes.kill(victim);
    await pause(random.between(0, maxAwayMs));
    nodes.start(victim);
    onProgress?.(done + 1, load.acknowledged);
  }
  for (let done = 0; done < powerLosses; done++) {
    // Wait until writes have been acknowledged since the last power loss.
    await until("writes", () => load.acknowledged > before + writesBefore);
    before = load.acknowledged;
    await pause(random.between(0, 2 * maxPauseMs));
    await nodes.kill(...nodes.ids);
    for (const id of nodes.ids) nodes.start(id);
    onProgress?.(done + 1, load.acknowledged);
  }
  const report = await load.finish();
  return { ...report, kills, leaderKills, powerLosses };
}

function pause(durationMs: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, durationMs));
}
