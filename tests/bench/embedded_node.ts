/**
 * A node of any release, on Deno, Node 26 or Bun. The arguments are the URL of the release's `mod.ts`, and the
 * node's settings as JSON. It exits when its standard input closes. Without settings, it only loads the release.
 *
 * @module
 */
import process from "node:process";
import { slowClock } from "./slow_clock.ts";

const [url = "", settings] = process.argv.slice(2);
const { KvServer, realPlatform } = await import(url);
if (settings === undefined) process.exit();
const { id, listen, peers, dataDir, quotaBytes, slowdown = 1 } = JSON.parse(settings);
process.stdin.on("end", () => process.exit()).resume();
const platform = slowdown === 1 ? undefined : { ...realPlatform, clock: slowClock(realPlatform.clock, slowdown) };
await KvServer.start({ id, listen, peers, dataDir, quotaBytes, platform });
