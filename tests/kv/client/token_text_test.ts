/** Access tokens as programs read them from files, and after their removal. */
import { assertEquals, assertMatch } from "@std/assert";
import { Clerk, connect, KvServer, MembersClient, replicate, TokensClient } from "../../../mod.ts";
import { saveBackup } from "../../../raft/mod.ts";
import { freeAddress } from "../../support/free_ports.ts";
import { until } from "../../support/until.ts";
import { slow } from "../../support/slow.ts";

const ops = { name: "ops", read: true, write: true, admin: true, prefix: null };

function nodeOptions(stack: AsyncDisposableStack) {
  const directory = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.remove(path, { recursive: true }));
  return { listen: "127.0.0.1:0", dataDir: `${directory}/data`, onEvent(): void {} };
}

/** Creates the cluster's first token, and returns it as Windows saves it. */
async function tokenFile(address: string): Promise<string> {
  await using tokens = new TokensClient([address]);
  return `\ufeff${await tokens.add(ops)}\r\n`;
}

slow.test("a token with a byte-order mark and a line ending works in a store's clients, and as a node's", async () => {
  await using stack = new AsyncDisposableStack();
  const options = nodeOptions(stack);
  const first = stack.use(await KvServer.start(options));
  const token = await tokenFile(first.address);
  await first.close();
  const server = stack.use(await KvServer.start({ ...options, listen: first.address, token }));
  const addresses = [server.address];

  // An idempotency key belongs to the token's name, however the token is written.
  const clerks = [server.clerk(), new Clerk(addresses, { token }), new Clerk(addresses, { token: token.trim() })];
  for (const clerk of clerks) assertEquals(await stack.use(clerk).increment("n", 1, { idempotencyKey: "once" }), 1);
  assertEquals(await stack.use(new TokensClient(addresses, { token })).list(), [ops]);
  await new MembersClient(addresses, { token }).finishUpgrade();
  await saveBackup(`${options.dataDir}.backup`, addresses, { token });
});

slow.test("a token with a byte-order mark and a line ending works in connect()", async () => {
  await using stack = new AsyncDisposableStack();
  const machine = { state: () => ({ n: 0 }), commands: { add: (state: { n: number }) => ++state.n } };
  const listen = freeAddress();
  const node = stack.use(await replicate({ ...nodeOptions(stack), listen, ...machine }));
  const client = stack.use(connect<typeof node>([listen], { token: await tokenFile(listen) }));
  assertEquals(await client.call.add(), 1);
});

Deno.test("a mirror warns when its token is removed, but not when it is closed", async () => {
  await using stack = new AsyncDisposableStack();
  const warnings: string[] = [];
  const onEvent = ({ event, message }) => event === "clerkTaskFailed" && warnings.push(message);
  const server = stack.use(await KvServer.start({ ...nodeOptions(stack), onEvent }));
  const token = await tokenFile(server.address);
  const tokens = stack.use(new TokensClient([server.address], { token }));
  const clerk = stack.use(server.clerk({ token: await tokens.add({ ...ops, name: "web" }) }));
  await (await clerk.mirror({ prefix: "flags/" })).close();
  const mirror = stack.use(await clerk.mirror({ prefix: "flags/" }));
  await tokens.remove("web");
  await stack.use(server.clerk({ token })).put("flags/a", "true");
  await until("the mirror to end", () => mirror.signal.aborted);
  assertEquals(warnings.length, 1);
  assertMatch(warnings.join(), /^a mirror has ended.*it may have been removed/);
});
