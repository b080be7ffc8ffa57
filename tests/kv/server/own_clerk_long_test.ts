/** One table of tests for a Clerk in its node's process, which connects in memory, and the same Clerk over TCP. */
import { AsyncLocalStorage } from "node:async_hooks";
import { assert, assertEquals, assertRejects } from "@std/assert";
import { ClerkError, KvServer, realPlatform, replicate, TokensClient } from "../../../mod.ts";
import { TestCertificates } from "../../support/certificates.ts";
import { freeAddress } from "../../support/free_ports.ts";
import { until } from "../../support/until.ts";

const certificates = await TestCertificates.make();

/** Records the addresses that this process dials. */
function recordDials(stack) {
  const { network } = realPlatform;
  const connect = network.connect.bind(network);
  const dialed = [];
  network.connect = (address, options) => {
    dialed.push(address);
    return connect(address, options);
  };
  stack.defer(() => delete network.connect);
  return dialed;
}

function nodeOptions(stack, size) {
  const directory = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.remove(path, { recursive: true }));
  const peers = Object.fromEntries(Array.from({ length: size }, (_, at) => [`n${at + 1}`, freeAddress()]));
  return Object.entries(peers).map(([id, listen]) => ({
    id,
    listen,
    peers,
    dataDir: `${directory}/${id}`,
    onEvent() {},
  }));
}

const codeOf = async (call) => (await assertRejects(() => call, ClerkError)).code;

for (const [way, wayOptions] of Object.entries({ "in memory": {}, "over TCP": { network: realPlatform.network } })) {
  const test = (name, { size = 1, ...options }, body) =>
    Deno.test(`own Clerk, ${way}: ${name}`, async () => {
      await using stack = new AsyncDisposableStack();
      const nodes = nodeOptions(stack, size);
      const start = async (node = nodes[0]) => stack.use(await KvServer.start({ ...node, ...options }));
      const servers = await Promise.all(nodes.map(start));
      await until("a leader", () => servers.some((server) => server.status().role === "leader"));
      const server = servers.find((server) => server.status().role === "leader");
      const connect = (more) => stack.use(server.clerk({ timeoutMs: 60_000, ...wayOptions, ...more }));
      await body({ server, connect, start, stack });
    });

  test("neither side sees the other's buffer change", {}, async ({ connect, stack }) => {
    const dialed = recordDials(stack);
    const clerk = connect();
    for (const length of [10, 1_000_000]) {
      const bytes = new Uint8Array(length).fill(1);
      const written = clerk.put("k", bytes);
      bytes.fill(2);
      await written;
      (await clerk.getBytes("k")).fill(3);
      const read = await clerk.getBytes("k");
      await clerk.put("k", bytes);
      await clerk.getBytes("k");
      assert(read.length === length && read.every((byte) => byte === 1));
    }
    assertEquals(dialed.length === 0, way === "in memory");
  });

  test("a burst of large calls passes the backpressure whole", {}, async ({ connect }) => {
    const clerk = connect();
    const numbers = [...Array(48).keys()];
    const valueOf = (number) => `${number}`.padEnd(1_000_000, `${number},`);
    await Promise.all(numbers.map((number) => clerk.put(`k${number}`, valueOf(number))));
    await Promise.all(numbers.map(async (number) => assert(await clerk.get(`k${number}`) === valueOf(number))));
  });

  test("closing sends a write that was waiting for others to join its batch", {}, async ({ connect }) => {
    const clerk = connect();
    await clerk.put("session", "open");
    for (const key of ["sent", "waiting"]) {
      clerk.put(key, "v").catch(() => {});
      // Only microtasks run, so the first write is still in flight during the second.
      for (let step = 0; step < 20; step++) await Promise.resolve();
    }
    await clerk.close();
    const reader = connect();
    await until("the second write", async () => await reader.get("waiting") === "v");
  });

  test("access tokens apply", {}, async ({ server, connect }) => {
    await using tokens = new TokensClient([server.address]);
    const token = await tokens.add({ name: "ops", read: true, write: true, admin: true, prefix: null });
    assertEquals(await codeOf(connect().put("k", "v")), "forbidden");
    await connect({ token }).put("k", "v");
  });

  test("TLS settings apply", { tls: certificates.of("node") }, async ({ connect }) => {
    await connect().put("k", "v");
    assertEquals(await connect().get("k"), "v");
    await assertRejects(() => connect({ tls: undefined, timeoutMs: 3_000 }).get("k"), ClerkError, "does not use TLS");
  });

  const tls = certificates.of("node");
  test("a blank token does not get the rights of the node's certificate", { tls }, async ({ server, connect }) => {
    await using tokens = new TokensClient([server.address], { tls });
    await tokens.add({ name: "ops", admin: true });
    await connect().put("k", "v");
    for (const token of ["\n", "\ufeff\r\n"]) assertEquals(await codeOf(connect({ token }).get("k")), "forbidden");
  });

  test(
    "connections count towards the limit until they are closed",
    { maxConnections: 1 },
    async ({ connect, server }) => {
      const first = connect();
      await first.put("k", "v");
      // The idle connection makes way for the new one.
      const second = connect();
      assertEquals(await second.get("k"), "v");
      assertEquals(server.status().connections, 1);
      await second.close();
      await until("no connections", () => server.status().connections === 0);
    },
  );

  test("calls and watches fail over when the node closes", { size: 3 }, async ({ server, connect }) => {
    const clerk = connect();
    await using watch = clerk.watch({ key: "done" });
    await watch.started;
    let closed;
    for (let count = 1; count <= 40; count++) {
      if (count === 20) closed = server.close();
      assertEquals(await clerk.increment("n"), count);
    }
    await closed;
    await clerk.put("done", "yes");
    assertEquals((await watch.next()).value.key, "done");
  });

  test("it reaches the next server at the same address", {}, async ({ server, connect, start }) => {
    const clerk = connect();
    await clerk.put("k", "v");
    await server.close();
    assertEquals(await codeOf(clerk.get("k", { timeoutMs: 100 })), "timeout");
    await start();
    assertEquals(await clerk.get("k"), "v");
  });
}

Deno.test("replicate() calls its own node without dialing", async () => {
  await using stack = new AsyncDisposableStack();
  const dialed = recordDials(stack);
  const [node] = nodeOptions(stack, 1);
  await using app = await replicate({ ...node, state: () => ({ n: 0 }), commands: { add: (state) => ++state.n } });
  assertEquals([await app.call.add(), dialed], [1, []]);
});

Deno.test("replicate() does not run a command in the async context of a caller", async () => {
  await using stack = new AsyncDisposableStack();
  const [node] = nodeOptions(stack, 1);
  const user = new AsyncLocalStorage();
  await using app = await replicate({
    ...node,
    state: () => ({}),
    commands: { who: () => user.getStore() ?? "nobody" },
  });
  await app.call.who();
  // The series of deliveries ends with an empty turn. The next caller then starts a new one.
  for (let turn = 0; turn < 3; turn++) await new Promise((resolve) => setTimeout(resolve));
  const seen = await Promise.all(["ann", "bob"].map((name) => user.run(name, () => app.call.who())));
  assertEquals(seen, ["nobody", "nobody"]);
});
