/**
 * Makes release 0.1.0-late execute calls of `replicate()` twice, and saves its data directory in two states:
 *
 * | directory | the duplicate is in |
 * |---|---|
 * | `log` | an entry of the log |
 * | `shifted` | a snapshot, in which a client session's result count is higher than the number of stored results |
 *
 * ```sh
 * deno run -A tests/releases/data/write_duplicates.ts CHECKOUT DIRECTORY
 * tar czf tests/releases/0.1.0-late/duplicates.tgz -C DIRECTORY .
 * ```
 *
 * The node runs in that release's simulator, on a disk that stalls. `facts.json` records the state as it was last read
 * from the node.
 *
 * @module
 */
import { countingProgram } from "./program.ts";

const [checkout = "", target = ""] = Deno.args;
const load = (path: string) => import(new URL(path, `file://${Deno.realPathSync(checkout)}/`).href);
const { connect, replicate, ReplicatedMap }: typeof import("../../../mod.ts") = await load("mod.ts");
const { Simulation }: typeof import("../../../raft/testing/mod.ts") = await load("raft/testing/mod.ts");
const { Session } = await load("raft/service/session_table.ts");

const address = "127.0.0.1:24909";

/**
 * Runs until a duplicate of this kind occurs, and returns the data directory. Returns null if the seed produces no such
 * duplicate.
 */
async function provoke(kind: string, seed: number) {
  const disk = { capacityBytes: 5e6, sync: { minMs: 1, maxMs: 4, stallProbability: 0.05, stallMs: 1_000 } };
  using simulation = new Simulation({ seed, disk });
  const process = simulation.process("n1");
  const found = Promise.withResolvers<void>();
  const damaged = new Set<{ id: number; resultCount: number; results(): [number, unknown][] }>();
  const { keep } = Session.prototype;
  Session.prototype.keep = function (serial: number, result: unknown) {
    if (this.find(serial) !== undefined) damaged.add(this), found.resolve();
    keep.call(this, serial, result);
  };
  using _restore = { [Symbol.dispose]: () => Session.prototype.keep = keep };
  return await simulation.run(async () => {
    const program = countingProgram(ReplicatedMap);
    const options = { id: "n1", listen: address, peers: { n1: address }, dataDir: "data", maxRaftState: 200_000 };
    // Some snapshots of the `shifted` kind grow without bound and fill the disk. Abandon the seed in that case.
    const onEvent = ({ event }: { event: string }) => event === "snapshotFailed" && simulation.scheduler.fail(event);
    const node = await replicate({ ...options, ...program, platform: process.start(), onEvent });
    const clients = Array.from({ length: 8 }, (_, at) => simulation.process(`client${at}`));
    let next = 0;
    const calls = Promise.all(clients.map(async (one) => {
      const client = connect<typeof node>([address], one.start());
      for (let round = 0; round < 12; round++) {
        await Promise.allSettled(Array.from({ length: 2 + next % 5 }, () => client.call.add(next++)));
      }
    }));
    await Promise.race([found.promise, calls]);
    for (const client of clients) client.kill();
    const isShifted = [...damaged].some((session) => session.resultCount > session.results().length);
    if (damaged.size === 0 || (kind === "shifted" && !isShifted)) return null;
    if (kind !== "log") {
      const { lastApplied } = node.status();
      while (node.status().snapshotIndex < lastApplied) await node.call.add(next++);
    }
    const counts = await node.read(({ counts }) => [...counts], { consistency: "stale" });
    process.kill();
    return { files: process.disk.image("data"), facts: { sessions: [...damaged].map(({ id }) => id), counts } };
  }, { timeoutMs: 300_000 }).catch(() => null);
}

for (const kind of ["log", "shifted"]) {
  for (let seed = 1;; seed++) {
    const found = await provoke(kind, seed);
    if (found === null) continue;
    await Deno.mkdir(`${target}/${kind}/data`, { recursive: true });
    for (const [name, bytes] of found.files) await Deno.writeFile(`${target}/${kind}/data/${name}`, bytes);
    await Deno.writeTextFile(`${target}/${kind}/facts.json`, JSON.stringify(found.facts));
    console.log(`${kind}: seed ${seed}`);
    break;
  }
}
