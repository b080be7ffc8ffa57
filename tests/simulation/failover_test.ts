/**
 * How soon production servers have another leader, in virtual time: no other process takes theirs.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { Clerk, KvServer } from "../../kv/mod.ts";
import { executeRequest } from "../../raft/service/protocol.ts";
import { type BlockMode, Simulation } from "../../raft/testing/mod.ts";
import { RpcClient, type RpcOutcome } from "../../raft/wire/rpc_client.ts";

const peers: Readonly<Record<string, string>> = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };

/** Three servers that have followed one leader for some election timeouts. */
class Trio {
  readonly simulation: Simulation;
  readonly #servers = new Map<string, KvServer>();

  private constructor(simulation: Simulation) {
    this.simulation = simulation;
  }

  /** Starts the servers and runs `body`. */
  static async run<Result>(seed: number, body: (trio: Trio) => Promise<Result>): Promise<Result> {
    using simulation = new Simulation({ seed });
    return await simulation.run(async () => {
      const trio = new Trio(simulation);
      await trio.#start();
      return await body(trio);
    });
  }

  async #start(): Promise<void> {
    for (const [id, listen] of Object.entries(peers)) {
      const platform = this.simulation.process(id).start();
      this.#servers.set(id, await KvServer.start({ id, listen, peers, dataDir: "data", platform }));
    }
    await this.simulation.sleep(2_000);
  }

  /** The leader of the latest term. */
  get leader(): string {
    const all = [...this.#servers].filter(([, server]) => server.status().role === "leader");
    return all.toSorted(([, one], [, other]) => other.status().term - one.status().term)[0]?.[0] ?? "";
  }

  get term(): number {
    return Math.max(...[...this.#servers.values()].map((server) => server.status().term));
  }

  kill(id: string, kind: "process" | "power" = "process"): void {
    this.simulation.process(id).kill({ kind });
    this.#servers.delete(id);
  }

  /** A Clerk that asks one server first. */
  clerkOf(first: string): Clerk {
    const { network, clock, random } = this.simulation.process("client").start();
    const addresses = [peers[first] ?? "", ...Object.values(peers)];
    return new Clerk([...new Set(addresses)], { network, clock, random, timeoutMs: Infinity });
  }
}

Deno.test("when the leader's process is killed, writes go on within a quarter of an election timeout", async () => {
  for (let seed = 1; seed <= 20; seed++) {
    await Trio.run(seed, async (trio) => {
      const { simulation, leader } = trio;
      const clerk = trio.clerkOf(leader);
      await clerk.put("color", "red");
      await simulation.sleep(2.5 * seed);
      trio.kill(leader);
      const killedMs = simulation.nowMs;
      await clerk.put("color", "blue");
      const tookMs = simulation.nowMs - killedMs;
      assert(tookMs < 75, `seed ${seed}: ${tookMs} ms`);
    });
  }
});

Deno.test("when the leader falls silent without a word, writes go on as soon as there is another one", async () => {
  for (let seed = 1; seed <= 20; seed++) {
    await Trio.run(seed, async (trio) => {
      const { simulation, leader } = trio;
      const clerk = trio.clerkOf(leader);
      await clerk.put("color", "red");
      await simulation.sleep(2.5 * seed);
      if (seed % 2 === 0) simulation.process(leader).pause();
      else trio.kill(leader, "power");
      const isWritten = clerk.put("color", "blue");
      while (["", leader].includes(trio.leader)) await simulation.sleep(1);
      const electedMs = simulation.nowMs;
      await isWritten;
      const tookMs = simulation.nowMs - electedMs;
      // Followers hold a question for 400 ms. After that the Clerk asks every 100 ms.
      assert(tookMs < 110, `seed ${seed}: ${tookMs} ms`);
    });
  }
});

Deno.test("a write that comes to a follower during an election is answered when there is a leader", async () => {
  for (let seed = 1; seed <= 10; seed++) {
    await Trio.run(seed, async (trio) => {
      const { simulation, leader } = trio;
      const follower = Object.keys(peers).find((id) => id !== leader) ?? "";
      const { network, clock } = simulation.process("client").start();
      const client = await RpcClient.connect(network, peers[follower] ?? "", { clock, timeoutMs: 1_000 });
      simulation.process(leader).pause();
      // By now the followers miss heartbeats.
      await simulation.sleep(250);
      const outcome = await new Promise<RpcOutcome>((resolve) => {
        client.call(executeRequest("plain", 0, new Uint8Array()), resolve);
      });
      const [kind, name] = outcome.kind === "reply" && Array.isArray(outcome.body) ? outcome.body : [];
      assert(trio.leader !== leader, `seed ${seed}: it has not waited`);
      assertEquals(kind === 0 ? follower : name, trio.leader, `seed ${seed}`);
    });
  }
});

/** Cuts links of the leader for 50 ms, thirteen times; returns how many elections there were. */
async function electionsIn13Flaps(mode: BlockMode, areAllCut: boolean): Promise<number> {
  return await Trio.run(1, async (trio) => {
    const { simulation } = trio;
    const { network } = simulation;
    const before = trio.term;
    for (let flap = 0; flap < 13; flap++) {
      const { leader } = trio;
      const others = Object.keys(peers).filter((id) => id !== leader);
      const cut = others.filter((_, at) => areAllCut || at === flap % 2).flatMap((id) => [[leader, id], [id, leader]]);
      for (const [from = "", to = ""] of cut) network.block(from, to, mode);
      await simulation.sleep(50);
      for (const [from = "", to = ""] of cut) network.unblock(from, to);
      await simulation.sleep(600);
    }
    return trio.term - before;
  });
}

Deno.test("links that flap cause no election, but one if nothing at all tells that the leader lives", async () => {
  for (const mode of ["drop", "reset", "finish"] as const) {
    assertEquals(await electionsIn13Flaps(mode, false), 0, `one by one, ${mode}`);
    assertEquals(await electionsIn13Flaps(mode, true), mode === "finish" ? 1 : 0, `all together, ${mode}`);
  }
});
