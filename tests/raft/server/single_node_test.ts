/** Tests nodes that are started without `id`, `peers` and `join`. */
import { cpSync } from "node:fs";
import { assertEquals, assertMatch, assertRejects, assertThrows } from "@std/assert";
import { stub } from "@std/testing/mock";
import {
  Clerk,
  ClerkError,
  KvServer,
  MembersClient,
  MemoryPlatform,
  type NodeEvent,
  NodeOptionsError,
  RaftServer,
  replicate,
  ReplicatedStateMachine,
  type StartOptions,
} from "../../../mod.ts";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import { emptyConfiguration, simpleConfiguration } from "../../../raft/core/configuration.ts";
import { checkNode } from "../../../raft/server/check.ts";
import { checkOnlyMember } from "../../../raft/server/single_node.ts";
import type { Meta } from "../../../raft/storage/meta.ts";
import { freeAddress } from "../../support/free_ports.ts";
import { slow } from "../../support/slow.ts";
import { Journal } from "../node/support/journal.ts";

/** Starts a node, adds one to its counter, and returns the count. */
const layers: Record<string, (options: StartOptions) => Promise<number>> = {
  async KvServer(options) {
    await using server = await KvServer.start(options);
    await using clerk = server.clerk();
    assertEquals(server.address, (options.listen ?? "none") === "none" ? "127.0.0.1:0" : options.listen);
    return await clerk.increment("count");
  },
  async replicate(options) {
    await using app = await replicate({ ...options, state: () => ({ n: 0 }), commands: { add: (state) => ++state.n } });
    return await app.call.add();
  },
  async RaftServer(options) {
    let count = 0;
    await using raft = await RaftServer.start({ ...options, apply: () => void count++ });
    await raft.propose(new Uint8Array(1));
    return count;
  },
  async ReplicatedStateMachine(options) {
    await using replica = await ReplicatedStateMachine.start({ ...options, machine: new Journal() });
    return await replica.submit("line");
  },
};

const refusals: readonly (readonly [object, string])[] = [
  [{ dataDir: undefined }, "without `dataDir`; give a directory"],
  [{ id: "n2" }, "without `listen` and `peers` or `join`; add what is missing"],
  [{ id: "n2", listen: "127.0.0.1:1" }, "neither `peers` nor `join`"],
  [{ id: "", listen: "127.0.0.1:1" }, "`id` is empty"],
  [{ peers: {} }, "without `id` and `listen`;"],
  [{ join: ["127.0.0.1:1"] }, "without `id` and `listen`;"],
  [{ listen: "7002" }, 'Cannot listen on "7002": it is not HOST:PORT'],
  [{ listen: "0.0.0.0:1", insecure: true }, "a node that other machines can reach needs `id`"],
  [{ listen: "none", id: "n1", peers: { n1: "127.0.0.1:1" } }, '`listen` is "none", which is for a single node'],
  [{ advertise: "127.0.0.1:1" }, "nobody can reach the node at `advertise`"],
  [{ busyTimeoutMs: -1 }, "`busyTimeoutMs` is -1"],
  [{ busyTimeoutMs: NaN }, "NaN"],
];

for (const [layer, count] of Object.entries(layers)) {
  Deno.test(`single node: ${layer} starts without a warning, and keeps its data at another address`, async () => {
    const events: string[] = [];
    const onEvent = ({ level, node, event }: NodeEvent): void => void events.push(`${level} ${node} ${event}`);
    const options = { dataDir: "data", platform: new MemoryPlatform(), timing: { tickMs: 1 }, onEvent };
    assertEquals(await count(options), 1);
    assertEquals(events.slice(0, 2), ["info n1 founded", "info n1 leaderChanged"]);
    assertEquals(await count({ ...options, listen: "127.0.0.1:7002" }), 2);
  });

  Deno.test(`single node: ${layer} opens a port only if it gets \`listen\``, async () => {
    const platform = new MemoryPlatform();
    const opened: string[] = [];
    const listen = platform.network.listen.bind(platform.network);
    using _listen = stub(platform.network, "listen", (address, accept) => {
      opened.push(address);
      return listen(address, accept);
    });
    const options = { dataDir: "data", platform, timing: { tickMs: 1 } };
    for (const address of [undefined, "none", "127.0.0.1:7002"]) await count({ ...options, listen: address });
    assertEquals(opened, ["127.0.0.1:7002"]);
  });

  slow.test(`single node: ${layer} keeps its data when it loses or gets a port, without a warning`, async () => {
    await using stack = new AsyncDisposableStack();
    const warnings: string[] = [];
    const onEvent = ({ level, message }: NodeEvent): void => void (level !== "info" && warnings.push(message));
    const options = { dataDir: temporaryDirectory(stack), timing: { tickMs: 5 }, onEvent };
    const counts: number[] = [];
    for (const listen of ["none", freeAddress(), "none", "none"]) counts.push(await count({ ...options, listen }));
    assertEquals(counts, [1, 2, 3, 4]);
    assertEquals(warnings, []);
  });

  slow.test(`single node: a copied project with ${layer} starts with one warning`, async () => {
    await using stack = new AsyncDisposableStack();
    const root = temporaryDirectory(stack);
    const warnings: string[] = [];
    const onEvent = ({ level, event }: NodeEvent): void => void (level !== "info" && warnings.push(event));
    const original = { dataDir: `${root}/original`, listen: freeAddress(), timing: { tickMs: 5 }, onEvent };
    const copy = { ...original, dataDir: `${root}/copy` };
    await count(original);
    cpSync(original.dataDir, copy.dataDir, { recursive: true });
    assertEquals((await checkNode(copy)).problems, []);
    assertEquals([await count(copy), await count(copy), await count(original)], [2, 3, 2]);
    assertEquals(warnings.filter((event) => event === "directoryCopied").length, 1);
  });

  slow.test(`single node: a copy of ${layer} without an intact sync marker may be cut short, and is refused`, async () => {
    await using stack = new AsyncDisposableStack();
    const root = temporaryDirectory(stack);
    const original = { dataDir: `${root}/original`, listen: freeAddress(), timing: { tickMs: 5 }, onEvent() {} };
    await count(original);
    for (const interrupt of [Deno.removeSync, Deno.truncateSync]) {
      const copy = { ...original, dataDir: `${root}/${interrupt === Deno.removeSync ? "missing" : "empty"}` };
      cpSync(original.dataDir, copy.dataDir, { recursive: true });
      interrupt(`${copy.dataDir}/sync-marker`);
      const before = filesIn(copy.dataDir);
      assertEquals((await checkNode(copy)).problems.length, 1);
      await assertRejects(() => count(copy), Error, "it is an incomplete copy");
      assertEquals({ ...filesIn(copy.dataDir), lock: "" }, { ...before, lock: "" });
      cpSync(`${original.dataDir}/sync-marker`, `${copy.dataDir}/sync-marker`);
      assertEquals(await count(copy), 2);
    }
  });

  Deno.test(`single node: ${layer} does not complete the options of any other node`, async () => {
    for (const [given, message] of refusals) {
      await assertRejects(
        () => count({ dataDir: "data", platform: new MemoryPlatform(), ...given }),
        NodeOptionsError,
        message,
      );
    }
  });
}

function temporaryDirectory(stack: AsyncDisposableStack): string {
  return stack.adopt(Deno.makeTempDirSync(), (path) => Deno.remove(path, { recursive: true }));
}

function filesIn(directory: string): Record<string, string> {
  const names = [...Deno.readDirSync(directory)].map(({ name }) => name);
  return Object.fromEntries(names.map((name) => [name, Deno.readFileSync(`${directory}/${name}`).toBase64()]));
}

Deno.test("single node: a busy port names the option", async () => {
  await using stack = new AsyncDisposableStack();
  using other = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const options = { dataDir: temporaryDirectory(stack), listen: `127.0.0.1:${other.addr.port}` };
  await assertRejects(() => KvServer.start(options), Error, "the port is in use; give another address in `listen`");
  await assertRejects(() => KvServer.start(options), Error, '"127.0.0.1:0" picks a free port');
  await using _server = await KvServer.start({ ...options, listen: "127.0.0.1:0" });
  await assertRejects(() => KvServer.start(options), StorageError, "globalThis.store ??=");
});

slow.test("single node: stores without a port are separate, and their address reaches none of them", async () => {
  await using stack = new AsyncDisposableStack();
  const start = () => KvServer.start({ dataDir: temporaryDirectory(stack), listen: "none", timing: { tickMs: 5 } });
  await using one = await start();
  await using other = await start();
  await using first = one.clerk();
  await using second = other.clerk();
  await first.put("color", "blue");
  assertEquals(await second.count(), 0);

  await using outside = new Clerk([one.address], { timeoutMs: 200 });
  await assertRejects(() => outside.count(), ClerkError, "use server.clerk()");
  await other.close();
  await assertRejects(() => second.get("color", { timeoutMs: 200 }), ClerkError);
});

Deno.test("single node: a path in place of the options leads to the short form", async () => {
  await assertRejects(() => KvServer.start("./data" as never), NodeOptionsError, "as in { dataDir }");
});

slow.test("single node: it grows to three with its data, and then its directory refuses another address", () =>
  growToThree({}));

slow.test("single node: it also grows if it had no port", () => growToThree({ listen: undefined }));

async function growToThree(firstOptions: Partial<StartOptions>): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const root = temporaryDirectory(stack);
  const single = { dataDir: `${root}/n1`, listen: freeAddress() };
  {
    await using server = await KvServer.start({ ...single, ...firstOptions });
    await using clerk = server.clerk();
    await clerk.put("color", "ultramarine");
  }
  assertEquals((await checkNode(single)).problems, []);
  const peers = { n1: freeAddress(), n2: freeAddress(), n3: freeAddress() };
  const start = (id: keyof typeof peers) =>
    KvServer.start({ id, listen: peers[id], peers, dataDir: `${root}/${id}`, onEvent() {} });
  {
    await using n2 = await start("n2");
    await using _n3 = await start("n3");
    {
      await using _n1 = await start("n1");
      const members = new MembersClient([peers.n1]);
      await members.add("n2", peers.n2);
      await members.add("n3", peers.n3);
    }
    await using clerk = n2.clerk();
    assertEquals(await clerk.get("color"), "ultramarine");
  }

  const assertRefused = async (): Promise<void> => {
    const before = filesIn(single.dataDir);
    const advice = `--id n1 --listen ${peers.n1} --peers n1=${peers.n1},n2=${peers.n2},n3=${peers.n3}`;
    await assertRejects(() => KvServer.start(single), StorageError, advice);
    await assertRejects(() => KvServer.start({ ...single, listen: "none" }), StorageError, advice);
    assertEquals(filesIn(single.dataDir), before);
  };
  // Opening the directory would delete this file.
  await Deno.writeTextFile(`${single.dataDir}/meta.tmp`, "");
  await assertRefused();
  assertMatch((await checkNode(single)).problems.join(), /^dataDir,.*n1 is in a cluster with n2, n3\./);
  assertEquals((await checkNode({ ...single, id: "n1", listen: peers.n1, peers })).problems, []);
  assertEquals((await checkNode({ ...single, listen: peers.n1 })).problems, []);

  // Nor is a damaged log repaired.
  const segment = `${single.dataDir}/${
    Object.keys(filesIn(single.dataDir)).sort().find((name) => name.endsWith(".log"))
  }`;
  const bytes = await Deno.readFile(segment);
  bytes.set([0], new TextDecoder("latin1").decode(bytes).indexOf("ultramarine"));
  await Deno.writeFile(segment, bytes);
  await assertRefused();
}

Deno.test("single node: other members are found before the log has its first entry", () => {
  const check = (fields: object, logged = emptyConfiguration): void =>
    checkOnlyMember("data", { memberId: "n1#a", clusterId: "", ...fields } as Meta, logged);
  const one = { configuration: simpleConfiguration(["n1#a"]) };
  const two = { configuration: simpleConfiguration(["n1#a", "n2#b"]) };
  check({});
  check({ draft: one });
  check({ clusterId: "c", firstEntry: one });
  check({ clusterId: "c", firstEntry: two }, one.configuration);
  assertThrows(() => check({ draft: two }), StorageError, "with n2.");
  assertThrows(() => check({ clusterId: "c", firstEntry: two }), StorageError, "with n2.");
  assertThrows(() => check({ clusterId: "c" }), StorageError, "--join HOST:PORT");
});
