/**
 * `client.ts SETTINGS`: times rows of one group; see `host.ts`. Runs on Deno with `--unstable-kv`, on Node and on Bun.
 *
 * @module
 */
import process from "node:process";
import { inTurns } from "../measure.ts";
import { groups } from "./groups.ts";
import { send, settings } from "./host.ts";
import { Lacking } from "./row.ts";

const { group, rows, trials, turnSeconds } = settings();
for (const [row, [, open]] of Object.entries(groups[group] ?? {})) {
  if (!rows.includes(row)) continue;
  try {
    await using cleanup = new AsyncDisposableStack();
    const [balsa = [], peer = []] = await inTurns(await open(cleanup), trials, (turn) => turn(turnSeconds));
    send({ row, us: [balsa, peer] });
  } catch (error) {
    if (!(error instanceof Lacking)) throw error;
    send({ row, lacks: error.message });
  }
}
process.stdout.write("", () => process.exit());
