/** Tests which calls each right of an access token allows, on an in-memory cluster. */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import {
  CallError,
  Clerk,
  ClerkError,
  KvServer,
  MembersClient,
  MembersError,
  MemoryPlatform,
  replicate,
  type Token,
  TokensClient,
} from "../../../../../mod.ts";
import { InProcessCluster } from "../../../../support/in_process_cluster.ts";
import { slow } from "../../../../support/slow.ts";
import { nodeKey } from "../../../../support/node_key.ts";

const platform = new MemoryPlatform();
const { network, clock } = platform;
const peers = { n1: "127.0.0.1:1", n2: "127.0.0.1:2", n3: "127.0.0.1:3" };
const addresses = Object.values(peers);
const none = { read: false, write: false, admin: false, prefix: null };

/** Three servers, a token for operators, and a client that adds more tokens. */
class SecuredCluster implements AsyncDisposable {
  readonly #cluster: InProcessCluster;
  readonly ops: string;
  readonly tokens: TokensClient;

  private constructor(cluster: InProcessCluster, ops: string) {
    this.#cluster = cluster;
    this.ops = ops;
    this.tokens = new TokensClient(addresses, { network, token: ops });
  }

  static async start(): Promise<SecuredCluster> {
    const cluster = await InProcessCluster.start(3, { peers, platform, nodeKey });
    await using first = new TokensClient(addresses, { network });
    return new SecuredCluster(cluster, await first.add({ ...none, name: "ops", admin: true }));
  }

  async clerk(token: Partial<Token> & { readonly name: string }): Promise<Clerk> {
    return new Clerk(addresses, { network, token: await this.tokens.add({ ...none, ...token }) });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.tokens[Symbol.asyncDispose]();
    await this.#cluster[Symbol.asyncDispose]();
  }
}

async function refusal(call: () => Promise<unknown>): Promise<string> {
  const error = await assertRejects(call, ClerkError);
  assertEquals(error.code, "forbidden", error.message);
  return error.message;
}

slow.test("access: each right allows only the calls that it covers, and refused calls change nothing", async () => {
  await using secured = await SecuredCluster.start();
  await using both = await secured.clerk({ name: "both", read: true, write: true });
  await using reader = await secured.clerk({ name: "reader", read: true });
  await using writer = await secured.clerk({ name: "writer", write: true });
  await using anonymous = new Clerk(addresses, { network });
  await using wrongSecret = new Clerk(addresses, { network, token: "both.00" });
  await both.put("color", "blue");
  assertEquals(await reader.get("color"), "blue");
  await using operator = new Clerk(addresses, { network, token: secured.ops });
  const keysOf = async (clerk: Clerk, prefix: string): Promise<string[]> =>
    (await Array.fromAsync(clerk.snapshot({ prefix }))).map(({ key }) => key);
  assertEquals(await keysOf(reader, ""), ["color"]);
  for (const lacking of [operator, writer]) {
    assertStringIncludes(await refusal(() => keysOf(lacking, "")), "lacks the right read");
  }
  await writer.append("color", "!");
  const lacks = 'Cannot put "color": the token reader lacks the right write';
  assertEquals(await refusal(() => reader.put("color", "red")), lacks);
  assertEquals(await refusal(() => writer.get("color")), 'Cannot get "color": the token writer lacks the right read');
  assertStringIncludes(await refusal(() => anonymous.get("color")), "this cluster requires a token");
  assertStringIncludes(await refusal(() => anonymous.put("color", "red")), "with the right write");
  assertStringIncludes(await refusal(() => wrongSecret.get("color")), "does not know the client's token");
  await using watch = writer.watch({ key: "color" }, { snapshot: "first" });
  await refusal(() => watch.started);
  assertEquals(await both.get("color"), "blue!");
  assertEquals((await anonymous.status(peers.n1)).id, "n1", "any client may read a node's status");
});

Deno.test("access: a token that is restricted to a prefix allows no calls on other keys or on leases", async () => {
  await using secured = await SecuredCluster.start();
  await using clerk = await secured.clerk({ name: "app", read: true, write: true, prefix: "app/" });
  await clerk.put("app/a", "1");
  assertEquals(await clerk.count({ prefix: "app/" }), 1);
  assertEquals(await clerk.election("app/cron").lead(() => "led"), "led");
  await clerk.delete("election/app/cron");
  assertEquals(await clerk.election("cron").lead(() => "led").catch(({ code }) => code), "forbidden");
  assertEquals((await clerk.range({ prefix: "app/a" })).entries.length, 1);
  await using watch = clerk.watch({ key: "app/a" }, { snapshot: "first" });
  await watch.started;
  await clerk.transaction({ compare: [{ key: "app/a", value: "1" }], then: [{ kind: "delete", key: "app/a" }] });
  const outside: readonly (() => Promise<unknown>)[] = [
    () => clerk.put("ap", "1"),
    () => clerk.get("other"),
    () => clerk.range({ prefix: "ap" }),
    () => clerk.range({ from: "app/", to: "app0" }),
    () => clerk.count({}),
    () => clerk.rename("app/a", "b"),
    () => clerk.deletePrefix("", { all: true }),
    () => clerk.transaction({ compare: [{ key: "b", version: 0 }], then: [{ kind: "delete", key: "app/a" }] }),
    () => clerk.transaction({ then: [{ kind: "put", key: "b", value: "" }] }),
    () => clerk.grantLease(1000),
    () => clerk.revokeLease(1),
    () => clerk.put("app/a", "", { lease: 1 }),
    () => clerk.transaction({ else: [{ kind: "putWithLease", key: "app/a", value: "", lease: 1 }] }),
    () => clerk.timeToLive(1),
    () => clerk.watch({ prefix: "ap" }, {}).started,
  ];
  for (const call of outside) {
    assertStringIncludes(await refusal(call), 'the token app is only for keys that begin with "app/"', String(call));
  }
  // If one call in a batch is refused, the other calls are still executed.
  const [bad, good] = await Promise.allSettled([clerk.put("b", "1"), clerk.put("app/b", "1")]);
  assertEquals([bad.status, good.status], ["rejected", "fulfilled"]);
});

Deno.test("access: only the right `admin` allows changes of members and tokens", async () => {
  await using secured = await SecuredCluster.start();
  const { tokens, ops } = secured;
  const token = await tokens.add({ ...none, name: "both", read: true, write: true });
  const withoutAdmin = new MembersClient(addresses, { network, clock, token });
  assertEquals((await withoutAdmin.list()).members.length, 3);
  const error = await assertRejects(() => withoutAdmin.remove("n3"), MembersError);
  assertEquals(error.message, "Cannot remove n3: the token both lacks the right admin");
  await assertRejects(() => new MembersClient(addresses, { network, clock }).lead(), MembersError, "requires a token");
  await using other = new TokensClient(addresses, { network, token });
  for (
    const call of [() => other.list(), () => other.remove("ops"), () => other.add({ ...none, name: "x", admin: true })]
  ) {
    assertEquals((await assertRejects(call, CallError)).reason, "forbidden");
  }
  await new MembersClient(addresses, { network, clock, token: ops }).remove("n3");
  assertEquals((await withoutAdmin.list()).members.length, 2);
  assertEquals((await tokens.list()).map(({ name }) => name), ["ops", "both"]);
});

Deno.test("access: a removed token is refused immediately, even on existing connections", async () => {
  await using secured = await SecuredCluster.start();
  await using clerk = await secured.clerk({ name: "both", read: true, write: true });
  await clerk.put("color", "blue");
  await using watch = clerk.watch({ key: "color" }, { snapshot: "first" });
  const events = watch[Symbol.asyncIterator]();
  await events.next();
  await secured.tokens.remove("both");
  assertStringIncludes(await refusal(() => clerk.get("color")), "it may have been removed");
  assertStringIncludes(await refusal(() => clerk.put("color", "red")), "it may have been removed");
  await using other = await secured.clerk({ name: "other", read: true, write: true });
  await other.put("color", "green");
  await refusal(() => events.next());
});

Deno.test("access: replicated objects check tokens too; a node's own calls use the token in the node's options", async () => {
  const start = (token?: string) =>
    replicate({
      id: "c1",
      listen: "127.0.0.1:9",
      peers: { c1: "127.0.0.1:9" },
      dataDir: "counter",
      platform,
      token,
      state: () => ({ visits: 0 }),
      commands: { visit: (state, by: number) => state.visits += by },
    });
  let token = "";
  {
    await using counter = await start();
    await using first = new TokensClient(["127.0.0.1:9"], { network });
    const ops = await first.add({ ...none, name: "ops", admin: true });
    await using tokens = new TokensClient(["127.0.0.1:9"], { network, token: ops });
    token = await tokens.add({ ...none, name: "counter", write: true });
    assertEquals((await assertRejects(() => counter.call.visit(1), CallError)).reason, "forbidden");
  }
  await using counter = await start(token);
  assertEquals(await counter.call.visit(5), 5);
});

Deno.test("access: a token is never sent unencrypted to another machine", async () => {
  const listen = "10.0.0.1:1";
  const node = { id: "n1", listen, peers: { n1: listen }, dataDir: crypto.randomUUID(), platform, insecure: true };
  await using _server = await KvServer.start(node);
  await using clerk = new Clerk([listen], { network, token: "ops.secret", timeoutMs: 300 });
  const { message } = await assertRejects(() => clerk.get("color"), ClerkError);
  assertStringIncludes(message, "Cannot use a token at 10.0.0.1:1 without TLS: others could take over the connection");
  await using tokens = new TokensClient([listen], { network });
  await assertRejects(() => tokens.add({ ...none, name: "ops", admin: true }), CallError, "need TLS");
  await using other = new Clerk([listen], { network });
  assertEquals(await other.get("color"), "", "nothing has changed");
});
