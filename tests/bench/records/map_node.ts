/**
 * A `replicate()` node that keeps records in a `ReplicatedMap`. The argument is its settings as JSON. It exits when its
 * standard input closes.
 *
 * @module
 */
import process from "node:process";
import { replicate, ReplicatedMap } from "../../../mod.ts";

const { id, listen, peers, dataDir } = JSON.parse(process.argv[2] ?? "");
process.stdin.on("end", () => process.exit()).resume();

const app = await replicate({
  id,
  listen,
  peers,
  dataDir,
  state: () => ({ records: new ReplicatedMap<string, string>() }),
  commands: {
    put({ records }, { keys, record }: { keys: string[]; record: string }) {
      for (const key of keys) records.set(key, record);
    },
  },
});

export type MapApp = typeof app;
