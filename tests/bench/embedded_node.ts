/**
 * A node of any release, on Node 26 or later or on Bun. The arguments are the URL of the release's `mod.ts`, and the
 * node's settings as JSON. It exits when its standard input closes. Without settings, it only loads the release.
 *
 * @module
 */
import process from "node:process";

const [url = "", settings] = process.argv.slice(2);
const { KvServer } = await import(url);
if (settings === undefined) process.exit();
const { id, listen, peers, dataDir } = JSON.parse(settings);
process.stdin.on("end", () => process.exit()).resume();
await KvServer.start({ id, listen, peers, dataDir });
