/**
 * A cluster that grows, moves to other machines and shrinks again while clients write, in virtual time.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { Clerk, KvServer, MembersClient } from "../../../mod.ts";
import { defaultTiming, electionTimeoutMs } from "../../../raft/node/timing.ts";
import { Simulation } from "../../../raft/testing/mod.ts";

const clerkCount = 16;

Deno.test("from three nodes to five, all replaced at other addresses, and back to three: callers notice nothing", async () => {
  using simulation = new Simulation({ seed: 5 });
  const peers = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };
  const servers = new Map<string, KvServer>();
  /** Starts a server on a machine of its own; `machine` tells those of one name apart. */
  const start = async (id: string, machine: string, listen: string, first: boolean): Promise<void> => {
    const flags = first ? { peers } : { join: [...servers.values()].map(({ address }) => address) };
    const platform = simulation.process(machine).start();
    servers.set(machine, await KvServer.start({ id, listen, dataDir: "data", platform, ...flags }));
  };
  const stop = async (machine: string): Promise<void> => {
    await servers.get(machine)?.[Symbol.asyncDispose]();
    servers.delete(machine);
  };

  const acknowledgedAtMs: number[] = [];
  const counts = new Array<number>(clerkCount).fill(0);
  let isOver = false;
  const load = async (own: number): Promise<void> => {
    const { clock, network, random } = simulation.process(`client ${own}`).start();
    await using clerk = new Clerk(Object.values(peers), { clock, network, random, timeoutMs: 2_000 });
    for (; !isOver; counts[own] = (counts[own] ?? 0) + 1) {
      await clerk.append(`log ${own}`, `${counts[own]} `);
      acknowledgedAtMs.push(simulation.nowMs);
      await simulation.sleep(10);
    }
  };

  await simulation.run(async () => {
    for (const [id, address] of Object.entries(peers)) await start(id, id, address, true);
    const { clock, network, random } = simulation.process("operator").start();
    {
      await using first = new Clerk(Object.values(peers), { clock, network, random, timeoutMs: Infinity });
      await first.put("ready", "yes");
    }
    const clerks = Array.from({ length: clerkCount }, (_, own) => load(own));
    const members = new MembersClient(Object.values(peers), { clock, network });

    for (const [id, port] of [["n4", 7004], ["n5", 7005]] as const) {
      await start(id, id, `127.0.0.1:${port}`, false);
      await members.add(id, `127.0.0.1:${port}`);
    }
    for (const [at, id] of ["n1", "n2", "n3", "n4", "n5"].entries()) {
      const address = `127.0.0.1:${8001 + at}`;
      await start(id, `new ${id}`, address, false);
      await members.move(id, address);
      await stop(id);
    }
    for (const id of ["n1", "n4"]) {
      await members.remove(id);
      await stop(`new ${id}`);
    }
    await simulation.sleep(1_000);
    isOver = true;
    await Promise.all(clerks);

    const found = (await members.list()).members;
    assertEquals(found.map(({ name, address }) => `${name} ${address}`), [
      "n2 127.0.0.1:8002",
      "n3 127.0.0.1:8003",
      "n5 127.0.0.1:8005",
    ]);
    await using reader = new Clerk(found.map(({ address }) => address), {
      ...{ clock, network, random, timeoutMs: Infinity },
    });
    for (const [own, count] of counts.entries()) {
      const expected = Array.from({ length: count }, (_, serial) => `${serial} `).join("");
      assertEquals(await reader.get(`log ${own}`), expected);
    }
  });
  const pauses = acknowledgedAtMs.map((timeMs, at) => timeMs - (acknowledgedAtMs[at - 1] ?? timeMs));
  const longestMs = Math.max(...pauses);
  assert(longestMs < electionTimeoutMs(defaultTiming), `service stood still for ${longestMs} ms`);
});
