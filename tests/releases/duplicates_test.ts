/**
 * Directories in which release 13b5482 executed calls twice still open intact. `write_duplicates.ts` generated them.
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { fileURLToPath } from "node:url";
import { type NodeEvent, replicate, ReplicatedMap } from "../../mod.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { adoptDataDirectory } from "../../raft/mod.ts";
import { countingProgram } from "./program.ts";

async function unpack(kind: string) {
  const directory = await Deno.makeTempDir({ prefix: "balsa-release-" });
  try {
    const archive = fileURLToPath(new URL("13b5482_duplicates.tgz", import.meta.url));
    assert((await new Deno.Command("tar", { args: ["xzf", archive, "-C", directory] }).output()).success);
    const files = new Map<string, Uint8Array>();
    for await (const { name } of Deno.readDir(`${directory}/${kind}/data`)) {
      files.set(name, await Deno.readFile(`${directory}/${kind}/data/${name}`));
    }
    const facts = JSON.parse(await Deno.readTextFile(`${directory}/${kind}/facts.json`));
    return { files, session: facts.sessions[0] as number, counts: facts.counts as [number, number][] };
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
}

for (const [kind, source] of [["log", "log"], ["shifted", "snapshot"]] as const) {
  Deno.test(`data of 13b5482: a ${source} with a call that ran twice opens, and the node reports it`, async () => {
    const { files, session, counts } = await unpack(kind);
    assert(counts.some(([, count]) => count === 2));
    using simulation = new Simulation({ seed: 1 });
    const process = simulation.process("n1");
    process.disk.restore("data", files, true);
    const events: NodeEvent[] = [];
    const address = "127.0.0.1:24909";
    const start = () =>
      replicate({
        id: "n1",
        listen: address,
        peers: { n1: address },
        dataDir: "data",
        maxRaftState: 200_000,
        platform: process.start(),
        onEvent: (event) => void (event.event === "callRanTwice" && events.push(event)),
        ...countingProgram(ReplicatedMap),
      });
    await simulation.run(async () => {
      await adoptDataDirectory("data", process.start());
      process.kill();
      const node = await start();
      const found = new Map(await node.read(({ counts }) => [...counts]));
      assertEquals(counts.map(([id]) => [id, found.get(id)]), counts);
      assertMatch(
        events[0]?.message ?? "",
        new RegExp(`^The ${source} shows .* of session ${session} was executed twice`),
      );

      // Later snapshots are consistent.
      for (let id = 1000; id < 1020; id++) await node.call.add(id);
      process.kill();
      events.length = 0;
      assertEquals(await (await start()).read(({ counts }) => counts.size), found.size + 20);
      assertEquals(events, []);
    });
  });
}
