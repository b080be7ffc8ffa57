/**
 * A node process that takes snapshots frequently. If its first argument is `unsynced`, the process loses all unsynced
 * writes when it is killed (see `unsynced_file_system.ts`).
 *
 * @module
 */
import { KvServer } from "../../kv/mod.ts";
import { realPlatform } from "../../raft/mod.ts";
import { fromArguments } from "../../shell/process/node_settings.ts";
import { serverOptions } from "../../shell/process/run_server.ts";
import { UnsyncedFileSystem } from "./unsynced_file_system.ts";

const [kind, ...rest] = Deno.args;
const settings = fromArguments(rest);
await KvServer.start({
  ...serverOptions(settings, (reason) => {
    console.error(`${settings.id} has stopped: ${reason}`);
    Deno.exit(1);
  }),
  // The limit is small, so that log segments and snapshots are created and deleted often.
  maxRaftState: 100_000,
  ...(kind === "unsynced"
    ? { platform: { ...realPlatform, fileSystem: (directory: string) => new UnsyncedFileSystem(directory) } }
    : {}),
});
console.log(`${settings.id} listens`);
// Exit when the parent process does.
for await (const _ of Deno.stdin.readable) { /* Nothing arrives. */ }
Deno.exit(0);
