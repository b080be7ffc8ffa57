/**
 * Each feature through each interface, small and large, beside a peer. The rows are in `wide/rows/`. Each group of them
 * runs in a new process, on Deno or on the Node (24 or later) or Bun that the environment variable `RUNTIME` names.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { linesOf } from "../../simulation/swarm.ts";
import { median } from "../measure.ts";
import { PeerProcesses } from "../peers/processes.ts";
import { showStep } from "../progress.ts";
import { type Findings, shownRange } from "../report.ts";
import type { Sizes } from "../sizes.ts";
import { groups, selectRows } from "../wide/groups.ts";
import type { Message, Outcome, Reply, Settings } from "../wide/host.ts";
import { Lacking } from "../wide/row.ts";
import { type ServerName, Servers } from "../wide/servers.ts";

/** With more, a whole run would take too long. */
const maxTrials = 4;
/** The share of `--seconds` that a turn lasts. */
const turnShare = 1 / 20;

export async function wide({ rows: names, scale, seconds, trials: wanted }: Sizes): Promise<Findings> {
  const trials = Math.min(wanted, maxTrials);
  const rows: (string | number)[][] = [];
  for (const [group, chosen] of selectRows(names)) {
    for await (const outcome of runGroup({ group, rows: chosen, scale, trials, turnSeconds: seconds * turnShare })) {
      const cells = cellsOf(outcome);
      showStep(`${group}.${outcome.row}: ${cells.at(-1)}`);
      rows.push([`${group}.${outcome.row}`, groups[group]?.[outcome.row]?.[0] ?? "", ...cells]);
    }
  }
  return {
    tables: [{
      title: `Each feature beside its peer, on ${Deno.env.get("RUNTIME") ?? "Deno"}, at scale ${scale}`,
      note: `µs per item; medians and ranges of ${trials} trials in alternating order; above 1, Balsa is slower`,
      columns: ["row", "peer", "Balsa µs", "peer µs", "multiple of the peer's time"],
      rows,
    }],
    charts: [],
  };
}

function cellsOf(outcome: Outcome): (string | number)[] {
  if ("lacks" in outcome) return ["-", "-", `skipped: needs ${outcome.lacks}`];
  const [balsa, peer] = outcome.us;
  return [median(balsa), median(peer), shownRange(balsa.map((us, trial) => us / (peer[trial] ?? NaN)))];
}

async function* runGroup(settings: Settings): AsyncGenerator<Outcome> {
  await using servers = new Servers(settings.scale);
  await using processes = await PeerProcesses.create();
  const script = fileURLToPath(new URL("../wide/client.ts", import.meta.url));
  const runtime = Deno.env.get("RUNTIME");
  const flags = runtime === undefined ? ["run", "-qA", "--no-config", "--unstable-kv"] : [];
  const pipes = { stdin: "piped", stdout: "piped", stderr: "inherit" } as const;
  const child = processes.start(runtime ?? Deno.execPath(), [...flags, script, JSON.stringify(settings)], pipes);
  const input = child.stdin.getWriter();
  let done = 0;
  for await (const line of linesOf(child.stdout)) {
    const message: Message = JSON.parse(line);
    if ("start" in message) {
      await input.write(new TextEncoder().encode(`${JSON.stringify(await replyTo(servers, message.start))}\n`));
    } else {
      done++;
      yield message;
    }
  }
  const failed = settings.rows[done];
  if (failed !== undefined) throw new Error(`Cannot measure ${settings.group}.${failed}: its process has exited`);
}

async function replyTo(servers: Servers, name: ServerName): Promise<Reply> {
  try {
    return { started: await servers.get(name) };
  } catch (error) {
    if (error instanceof Lacking) return { lacks: error.message };
    throw error;
  }
}
