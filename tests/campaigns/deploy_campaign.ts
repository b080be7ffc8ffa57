/**
 * Restarts three real instances in turn, under jobs that outlast the grace period. Each job has a single attempt, so it
 * would fail if a deploy cost one. After each restart, every slot must be in use again.
 *
 * @module
 */
import { ProcessCluster } from "../support/process_cluster.ts";
import { until } from "../support/until.ts";

/** The result of {@link runDeployCampaign}. */
export interface DeployReport {
  readonly handBacks: number;
  readonly problems: readonly string[];
}

/** The slots of an instance. There is one job for each slot, so all slots are in use only if all jobs run. */
const concurrency = 4;

const script = new URL("./deploy_instance.ts", import.meta.url).href;

const linesOf = (log: string, pattern: RegExp): string[] => log.split("\n").filter((line) => pattern.test(line));

/** Runs a campaign. Each deploy restarts all three instances. */
export async function runDeployCampaign(deploys: number): Promise<DeployReport> {
  await using instances = ProcessCluster.start({
    commandLine: ({ id, listen, peers, dataDir }) => {
      const settings = JSON.stringify({ id, listen, peers, dataDir, concurrency });
      return ["run", "-qA", "--no-config", script, settings];
    },
  });
  const { ids } = instances;
  await using clerk = instances.client();
  const queue = clerk.queue("queues/exports");
  const jobs = Array.from({ length: concurrency * ids.length }, (_, at) => `job-${at}`);
  for (const id of jobs) await queue.add(null, { id });

  const liveLogs = (): string => ids.map((id) => instances.log(id)).join("");
  const isBusy = (id: string): boolean => linesOf(instances.log(id), /^started/).length === concurrency;
  const allSlotsInUse = () => until("all slots to be in use", () => ids.every(isBusy), { details: liveLogs });
  const problems: string[] = [];
  let logs = "";
  await allSlotsInUse();
  for (let deploy = 0; deploy < deploys; deploy++) {
    for (const id of ids) {
      Deno.kill(instances.pid(id), "SIGTERM");
      const { code, log } = await instances.exited(id);
      if (code !== 0) problems.push(`${id} has exited with code ${code}`);
      logs += log;
      instances.start(id);
      await allSlotsInUse();
    }
  }
  await clerk.put("finish", "yes");
  await queue.drained({ timeoutMs: 60_000 });

  logs += liveLogs();
  problems.push(...linesOf(logs, /^(?!started \S+ at attempt 1$|aborted \S+ closed$)./));
  for (const id of jobs) {
    const commits = Number(await clerk.get(`done/${id}`));
    if (commits !== 1) problems.push(`the writes of ${id} have committed ${commits} times`);
  }
  return { handBacks: linesOf(logs, /^aborted/).length, problems };
}
