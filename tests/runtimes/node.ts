/**
 * A Balsa node that uses the built package. The first argument of the process is the node's settings as JSON.
 *
 * @module
 */
import process from "node:process";
import { KvServer } from "../../mod.ts";

const { id, listen, peers, dataDir } = JSON.parse(process.argv[2] ?? "");
// The Raft state limit is small, so that segments and snapshots are created and deleted often.
await KvServer.start({ id, listen, peers, dataDir, maxRaftState: 100_000 });
