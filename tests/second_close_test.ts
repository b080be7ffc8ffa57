/** On every layer, a second close waits for the first. */
import { assertEquals } from "@std/assert";
import { HttpApi } from "../kv/http/api.ts";
import { startWithApi } from "../kv/http/node.ts";
import { ShardTokens } from "../kv/mod.ts";
import { CoordinatorClient, CoordinatorServer } from "../mapreduce/mod.ts";
import {
  Clerk,
  connect,
  KvServer,
  MemoryPlatform,
  RaftServer,
  replicate,
  ReplicatedStateMachine,
  ShardClerk,
  ShardController,
  ShardServer,
} from "../mod.ts";
import { sourceOf } from "../raft/rsm/machine/state_machine.ts";
import { slow } from "./support/slow.ts";
import { nodeKey } from "./support/node_key.ts";

const listen = "127.0.0.1:0";
const app = { state: () => ({ count: 0 }), commands: { add: (state: { count: number }) => ++state.count } };
const machine = { apply() {}, snapshot: () => sourceOf([new Uint8Array(1)]), restore: () => Promise.resolve() };

/** What a test starts from. */
class Setup {
  constructor(readonly stack: AsyncDisposableStack, readonly directory: string) {}

  node(id = "n1") {
    return { id, listen, peers: { [id]: listen }, dataDir: `${this.directory}/${id}`, nodeKey, onEvent() {} };
  }

  async store(clusterName = "balsa"): Promise<string[]> {
    return [this.stack.use(await KvServer.start({ ...this.node("store"), clusterName })).address];
  }

  async shards() {
    const controllers = await this.store("shard-controller");
    const server = this.stack.use(await ShardServer.start({ ...this.node(), group: 1, controllers }));
    const controller = this.stack.use(new ShardController(controllers, { shardCount: 1 }));
    await controller.join({ 1: [server.address] });
    return { controllers, server, controller };
  }
}

/** After a write, a close has something to do: it flushes a file, or ends a session. */
async function used<Resource>(opening: Resource | Promise<Resource>, use: (resource: Resource) => Promise<unknown>) {
  const resource = await opening;
  await use(resource);
  return resource;
}

const layers: Record<string, (setup: Setup) => Promise<AsyncDisposable>> = {
  RaftServer: (setup) =>
    used(RaftServer.start({ ...setup.node(), apply() {} }), (node) => node.propose(new Uint8Array(1))),
  ReplicatedStateMachine: (setup) =>
    used(ReplicatedStateMachine.start({ ...setup.node(), machine }), (node) => node.submit(1)),
  "replicate()": (setup) => used(replicate({ ...setup.node(), ...app }), (node) => node.call.add()),
  KvServer: (setup) => used(KvServer.start(setup.node()), (node) => setup.stack.use(node.clerk()).put("k", "v")),
  ShardServer: async (setup) => (await setup.shards()).server,
  CoordinatorServer: (setup) => used(CoordinatorServer.start(setup.node()), (node) => node.caughtUp()),
  "a node with the HTTP API": (setup) => startWithApi({ listen }, setup.node(), KvServer.start),
  Clerk: async (setup) => used(new Clerk(await setup.store()), (clerk) => clerk.put("k", "v")),
  HeldLease: async (setup) => setup.stack.use(new Clerk(await setup.store())).lease({ ttlMs: 60_000 }),
  ShardClerk: async (setup) => used(new ShardClerk((await setup.shards()).controllers), (clerk) => clerk.put("k", "v")),
  ShardController: async (setup) => (await setup.shards()).controller,
  async ShardTokens(setup) {
    const token = { name: "ops", read: true, write: true, admin: true, prefix: null };
    return used(new ShardTokens((await setup.shards()).controllers), (tokens) => tokens.add(token));
  },
  async HttpApi(setup) {
    const put = new Request("http://localhost/v1/kv/k", { method: "PUT", body: "v" });
    return used(
      new HttpApi(await setup.store(), { requireTokens: false }),
      async (api) => assertEquals((await api.fetch(put)).status, 204),
    );
  },
  async "connect()"(setup) {
    const platform = new MemoryPlatform();
    const address = "127.0.0.1:7001";
    const node = setup.stack.use(await replicate({ listen: address, dataDir: "app", platform, ...app }));
    await node.call.add();
    return used(connect<typeof node>([address], { network: platform.network }), (client) => client.call.add());
  },
  async CoordinatorClient(setup) {
    const { address } = setup.stack.use(await CoordinatorServer.start(setup.node()));
    return used(
      new CoordinatorClient([address]),
      (client) => client.command({ kind: "claim", worker: "w", job: null }),
    );
  },
};

for (const [name, open] of Object.entries(layers)) {
  slow.test(`${name}: a second close waits for the first`, async () => {
    await using stack = new AsyncDisposableStack();
    const directory = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
    const resource = await open(new Setup(stack, directory));
    const ended: string[] = [];
    await Promise.all(["first", "second"].map(async (call) => {
      await resource[Symbol.asyncDispose]();
      ended.push(call);
    }));
    assertEquals(ended, ["first", "second"]);
  });
}
