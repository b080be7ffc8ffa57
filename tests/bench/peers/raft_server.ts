/**
 * Runs one of three `RaftServer`s as the other Raft libraries are run: the leader makes the calls itself, the state
 * machine is empty, and no snapshots are taken. `programs.ts` describes the arguments and the output.
 *
 * @module
 */
import { MembersClient, RaftServer } from "../../../mod.ts";
import { fail } from "../load.ts";
import { measure, measureAtOnce, type Operation } from "../measure.ts";

const [dataDir = "", number, n1 = "", n2 = "", n3 = "", ...load] = Deno.args;
const [seconds, ...levels] = load.map(Number);
const peers: Record<string, string> = { n1, n2, n3 };
const id = `n${number}`;
const server = await RaftServer.start({ id, listen: peers[id] ?? "", peers, dataDir, apply() {}, onEvent() {} });

if (seconds !== undefined) {
  await new MembersClient(Object.values(peers)).lead(id);
  // A key of 12 bytes and a value of 100.
  const command = new Uint8Array(112);
  const propose: Operation = (done) => void server.propose(command).then(done, fail);
  // Unlike the other libraries, this one is compiled while it runs.
  await measureAtOnce(256, 4 * seconds, propose);
  for (const level of levels) {
    const { perSecond, p50Ms } = await measure(level, seconds, propose);
    console.log(`${level} ${perSecond} ${p50Ms}`);
  }
  Deno.exit();
}
