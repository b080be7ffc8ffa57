/**
 * Runs the seeded logs on the checkout of a release.
 *
 * ```sh
 * deno run -A tests/releases/replay/main.ts record VERSION CHECKOUT  # writes VERSION/replay.json
 * deno run -A tests/releases/replay/main.ts diff VERSION CHECKOUT    # shows where this code first differs, in each log
 * ```
 *
 * @module
 */
import { comparedReleases } from "../releases.ts";
import { logsUpTo, type Recording, recordingOf, recordingsFile, replay } from "./logs.ts";
import { currentMachines, machinesOf } from "./machines.ts";

const [action, name, checkout] = Deno.args;
const release = comparedReleases.find((one) => one.name === name);
if ((action !== "record" && action !== "diff") || release === undefined || checkout === undefined) {
  const names = comparedReleases.map((one) => one.name).join("|");
  console.error(`Usage: deno run -A tests/releases/replay/main.ts record|diff ${names} CHECKOUT`);
  Deno.exit(2);
}

const machines = await machinesOf(checkout);
const recordings: Record<string, Recording> = {};
for (const log of logsUpTo(release.clusterVersion)) {
  const released = await replay(log, machines);
  recordings[log.name] = recordingOf(released);
  if (action === "record") continue;
  const { lines } = await replay(log, currentMachines);
  const at = [...released.lines, undefined].findIndex((line, at) => line !== lines[at]);
  if (at < 0) console.log(`${log.name}: equal`);
  else {
    console.log(`${log.name}: line ${at + 1} differs\n  ${name}: ${released.lines[at]}\n  this code: ${lines[at]}`);
    Deno.exitCode = 1;
  }
}
if (action === "record") {
  await Deno.writeTextFile(recordingsFile(release.name), `${JSON.stringify(recordings, null, 2)}\n`);
}
