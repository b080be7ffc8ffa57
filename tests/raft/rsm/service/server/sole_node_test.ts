/** Tests a node without TLS and without other members: with tokens, it takes no caller for a node. */
import { assertEquals, assertRejects } from "@std/assert";
import {
  Clerk,
  KvServer,
  MembersClient,
  MemoryPlatform,
  NodeOptionsError,
  replicate,
  TokensClient,
} from "../../../../../mod.ts";
import type { Network } from "../../../../../raft/common/ports/network.ts";
import { NodeClient } from "../../../../../raft/members/shared/protocol.ts";
import type { Simulation } from "../../../../../raft/testing/mod.ts";
import { dial } from "../../../../../raft/wire/dial.ts";
import { frameHeaderBytes } from "../../../../../raft/wire/frame.ts";
import { anonymousHello, decodeHello, encodeHello } from "../../../../../raft/wire/hello.ts";
import { wireLimits } from "../../../../../raft/wire/limits.ts";
import { encodeMessageFrame } from "../../../../../raft/wire/message_codec.ts";
import { nodeKey } from "../../../../support/node_key.ts";
import { simulatedTests } from "../../../../support/simulate.ts";

const address = "127.0.0.1:7001";
const nodeId = "n9#claimed";
const ops = { name: "ops", read: true, write: true, admin: true, prefix: null };

/** Returns a network on which every hello has a member id. */
function claimingToBeNode(network: Network): Network {
  return {
    listen: (...all) => network.listen(...all),
    async connect(...all) {
      const socket = await network.connect(...all);
      const write = socket.write.bind(socket);
      socket.write = (frame) => {
        socket.write = write;
        const outcome = decodeHello(frame.subarray(frameHeaderBytes));
        if (outcome.kind !== "ok") throw new Error("the first frame is no hello");
        return write(encodeHello({ ...outcome.hello, nodeId }));
      };
      return socket;
    },
  };
}

/** Makes each kind of request as a node, and returns those that have succeeded. */
async function grantedTo(simulation: Simulation, server: KvServer, machine: string): Promise<string[]> {
  const { network, clock, random } = simulation.process(machine).start();
  const options = { network: claimingToBeNode(network), clock, random };
  const { node, cluster } = server.service;
  const hello = { ...anonymousHello, nodeId, clusterId: cluster.id, targetNodeId: node.id };
  const dialing = { network, clock, timeoutMs: 1_000, cluster: null };
  await using clerk = new Clerk([address], options);
  await using tokens = new TokensClient([address], options);
  const members = new MembersClient([address], { network: options.network, clock });
  const succeeds = (call: Promise<unknown>): Promise<boolean> => call.then(() => true, () => false);
  const requests = {
    get: () => succeeds(clerk.get("color")),
    export: () => succeeds(Array.fromAsync(clerk.snapshot({ prefix: "" }))),
    put: () => succeeds(clerk.put("size", "large")),
    tokens: () => succeeds(tokens.list()),
    members: () => members.remove("n5").then(() => true, ({ message }) => !message.includes("requires a token")),
    async log() {
      using asked = await NodeClient.dial(address, { ...dialing, hello: { ...hello, role: "member" } }) as NodeClient;
      const { term, index } = node.readableState.log.last;
      return (await asked.request({ kind: "entries", term, first: index, last: index })).kind === "entries";
    },
    // A leader could add itself to the members, and then fetch everything.
    async lead() {
      const peer = await dial(network, address, { ...dialing, limits: wireLimits, hello: { ...hello, role: "peer" } });
      if (peer.kind !== "connected") return false;
      const header = { from: nodeId, to: node.id, term: 100, usesLease: false, prevLog: node.readableState.log.last };
      const heartbeat = { ...header, type: "AppendEntries", entries: [], leaderCommit: 0, readRound: 0 } as const;
      peer.connection.send(encodeMessageFrame(heartbeat));
      await simulation.sleep(100);
      return node.readableState.currentTerm >= 100;
    },
  };
  const granted: string[] = [];
  for (const [name, request] of Object.entries(requests)) if (await request()) granted.push(name);
  return granted;
}

const test = simulatedTests({
  topic: "sole node",
  // A token's secret is really random.
  guard: false,
  start: (simulation) => simulation.process("n1").start(),
  async around(platform, body, simulation) {
    await using server = await KvServer.start({ dataDir: "data", listen: address, platform, nodeKey });
    await server.clerk().put("color", "blue");
    await body(simulation, server);
  },
});

async function addToken(simulation: Simulation): Promise<string> {
  const { network, clock, random } = simulation.process("operator").start();
  await using tokens = new TokensClient([address], { network, clock, random });
  return await tokens.add(ops);
}

test("without tokens, every request of a node succeeds", async (simulation, server) => {
  const all = ["get", "export", "put", "tokens", "members", "log", "lead"];
  assertEquals(await grantedTo(simulation, server, "caller"), all);
});

test("with tokens, a caller gains nothing by claiming to be a node", async (simulation, server) => {
  await addToken(simulation);
  assertEquals(await grantedTo(simulation, server, "caller"), []);
});

test("with tokens, it grows, and is closed again once it has shrunk", async (simulation, server) => {
  const token = await addToken(simulation);
  const listen = "127.0.0.1:7002";
  const platform = simulation.process("n2").start();
  await using second = await KvServer.start({
    id: "n2",
    listen,
    join: [address],
    dataDir: "data",
    platform,
    token,
    nodeKey,
  });
  const members = new MembersClient([address], { network: platform.network, clock: platform.clock, token });
  await members.add("n2", listen);
  assertEquals(await second.clerk().get("color", { consistency: "stale" }), "blue");
  await members.remove("n2");
  assertEquals(await grantedTo(simulation, server, "caller"), []);
});

Deno.test("a node refuses a password as its `token`", async () => {
  for (const token of ["made-up-password", "my.password"]) {
    const options = { dataDir: "data", platform: new MemoryPlatform(), token };
    await assertRejects(() => KvServer.start(options), NodeOptionsError, "not a password");
    const program = { ...options, state: () => ({}), commands: {} };
    await assertRejects(() => replicate(program), NodeOptionsError, "not a password");
  }
});
