/**
 * What an operator's client does when the leader that it has asked goes away.
 */
import { assertEquals } from "@std/assert";
import { KvServer, MembersClient, type NodeEvent } from "../../../mod.ts";
import { Simulation } from "../../../raft/testing/mod.ts";

Deno.test("members: a change that is lost with its leader is asked of the next one", async () => {
  using simulation = new Simulation({ seed: 3 });
  const peers: Record<string, string> = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };
  const n4 = "127.0.0.1:7004";
  const servers = new Map<string, KvServer>();
  let begun = 0;
  const start = async (
    id: string,
    listen: string,
    flags: Pick<Parameters<typeof KvServer.start>[0], "peers" | "join">,
  ) => {
    const platform = simulation.process(id).start();
    const onEvent = ({ message }: NodeEvent): void =>
      void (begun += message.includes("requested by an operator") ? 1 : 0);
    servers.set(id, await KvServer.start({ id, listen, dataDir: "data", platform, onEvent, ...flags }));
  };
  const leader = (): string => [...servers].find(([, server]) => server.status().role === "leader")?.[0] ?? "";
  await simulation.run(async () => {
    for (const [id, address] of Object.entries(peers)) await start(id, address, { peers });
    await start("n4", n4, { join: Object.values(peers) });
    while (leader() === "") await simulation.sleep(10);
    await simulation.sleep(500);
    const old = leader();
    const others = Object.keys(peers).filter((id) => id !== old);
    for (const other of others) {
      simulation.network.block(old, other);
      simulation.network.block(other, old);
    }
    const { clock, network } = simulation.process("operator").start();
    const told: string[] = [];
    const members = new MembersClient([...Object.values(peers)], {
      ...{ clock, network, timeoutMs: 20_000, onProgress: (text: string) => told.push(text) },
    });
    const added = members.add("n4", n4);
    while (begun === 0) await simulation.sleep(1);
    simulation.process(old).kill();
    servers.delete(old);
    await added;
    assertEquals(begun, 2);
    assertEquals(told.at(-1), "n4 votes: 4 voters, of which 3 must agree");
  });
});

Deno.test("members: a client that is interrupted asks no more", async () => {
  using simulation = new Simulation({ seed: 4 });
  await simulation.run(async () => {
    const { clock, network } = simulation.process("operator").start();
    const interrupt = new AbortController();
    const problems: string[] = [];
    const members = new MembersClient(["127.0.0.1:7001"], {
      ...{ clock, network, signal: interrupt.signal, onWaiting: (problem: string) => problems.push(problem) },
    });
    const outcome = members.remove("n2").catch((error) => error);
    await simulation.sleep(1_000);
    interrupt.abort(new Error("enough"));
    assertEquals(String(await outcome), "Error: enough");
    const { length } = problems;
    await simulation.sleep(1_000);
    assertEquals([length > 0, problems.length], [true, length]);
  });
});
