/** A refusal names only what its caller may read, and a field's name in it stays text. */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import type { InternalClerkError } from "../../../kv/client/errors.ts";
import { collection, CollectionError } from "../../../kv/collections/mod.ts";
import { kvProtocol } from "../../../kv/protocol.ts";
import { describeFailure } from "../../../kv/state/collections/catalog.ts";
import { refused } from "../../../kv/state/collections/refusals.ts";
import { Clerk, ClerkError, ShardClerk, ShardTokens, step } from "../../../kv/mod.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { addToken } from "../../simulation/operations/administration.ts";
import { nodeKey } from "../../support/node_key.ts";
import { ShardedWorld } from "../../support/sharded_world.ts";
import { slow } from "../../support/slow.ts";
import { test } from "../collections/shop.ts";
import { clientOf, withApi } from "../http/client.ts";

const name = "{t}/invites";
const holder = "acme-5ecre7";
const twin = { email: "ada@example.com" };
const declaration = { unique: { email: ["email"] } } as const;

/** The rights of a token that may write the key `id`, and whether it may read the holder. */
const callers = [
  { id: "other-1", prefix: `${name}/other-`, read: true, mayRead: false },
  { id: "other-1", prefix: null, read: false, mayRead: false },
  { id: "other-1", prefix: `${name}/`, read: false, mayRead: false },
  { id: "acme-2", prefix: `${name}/acme-`, read: true, mayRead: true },
  { id: "other-1", prefix: name, read: true, mayRead: true },
  { id: "other-1", prefix: null, read: true, mayRead: true },
];

const admin = { name: "admin", admin: true, read: true, write: true, prefix: null };
const tokenOf = ({ prefix, read }: typeof callers[0], at: number) => (
  { name: `t${at}`, admin: false, write: true, read, prefix }
);

async function checkWrites(clerk, { id, prefix, mayRead }: typeof callers[0]): Promise<void> {
  const key = `${name}/${id}`;
  const writes = [
    () => clerk.putJson(key, twin),
    () => clerk.transaction({ then: [step.putJson(key, twin)] }),
    // The repetition would be answered from an idempotency record, if a refusal left one.
    () => clerk.putJson(key, twin, { idempotencyKey: "k" }),
    () => clerk.putJson(key, twin, { idempotencyKey: "k" }),
  ];
  for (const write of writes) {
    const { code, message, refused }: InternalClerkError = await assertRejects(write, ClerkError);
    assertEquals([code, refused?.holder], ["taken", mayRead ? holder : ""]);
    assertStringIncludes(message, `${mayRead ? `the record "${holder}"` : "another record"} has the same email`);
  }
  // A token for only some records cannot use the collection.
  if (prefix !== null && prefix.length > `${name}/`.length) return;
  const error = await assertRejects(() => collection(clerk, name, declaration).put({ id, ...twin }), CollectionError);
  assertEquals(
    [error.code, error.holder, error.message.includes(holder)],
    ["taken", mayRead ? holder : undefined, mayRead],
  );
}

Deno.test("taken names the other record only to a token that may read it, also over HTTP", () =>
  withApi({}, async (_, cluster) => {
    await collection(new Clerk(cluster.addresses, cluster.platform("owner")), name, declaration).insert({
      id: holder,
      ...twin,
    });
    const { network, clock, random } = cluster.platform();
    const connection = { network, clock, random, token: undefined, timeoutMs: 10_000 };
    const token = await addToken(cluster.addresses, connection, admin);
    const api = clientOf(cluster, {}, "gateway");
    for (const [at, caller] of callers.entries()) {
      const secret = await addToken(cluster.addresses, { ...connection, token }, tokenOf(caller, at));
      await checkWrites(new Clerk(cluster.addresses, { ...connection, token: secret }), caller);
      const headers = { authorization: `Bearer ${secret}`, "idempotency-key": "http" };
      for (let round = 0; round < 2; round++) {
        const { json, text } = await api.send(`PUT /v1/kv/${name}/${caller.id}`, JSON.stringify(twin), headers);
        assertEquals([json.code, text.includes(holder)], ["taken", caller.mayRead]);
      }
    }
  }));

slow.test("taken names the other record only to a token that may read it, on shards", async () => {
  // Secrets come from the real random number generator.
  using simulation = new Simulation({ seed: 1, guard: false });
  const world = new ShardedWorld(simulation, { groups: [1], servers: 1, shardCount: 2, hashTags: true, nodeKey });
  await simulation.run(async () => {
    world.startAll();
    await world.controller().join(world.groups(1));
    await collection(world.clerk(), name, declaration).insert({ id: holder, ...twin });
    const { network, clock, random } = simulation.process("app").start();
    const ports = { network, clock, random };
    const token = await new ShardTokens(world.controllers, ports).add(admin);
    const tokens = new ShardTokens(world.controllers, { ...ports, token });
    for (const [at, caller] of callers.entries()) {
      const token = await tokens.add(tokenOf(caller, at));
      await checkWrites(new ShardClerk(world.controllers, { ...ports, token }), caller);
    }
  }, { timeoutMs: 300_000 });
});

Deno.test("a refusal that a snapshot has restored names the record only to a caller who may read all keys", () => {
  const outcome = refused("taken", 2, "email", holder);
  const seenBy = (prefix: string) =>
    kvProtocol.redact!(outcome, (query) => "prefix" in query && query.prefix.startsWith(prefix));
  assertEquals([seenBy(""), seenBy(name)], [outcome, refused("taken", 2, "email")]);
});

test("a field's name stays text in a refusal", async (_, { clerk }) => {
  const field = 'a\n\u001b"$&';
  const quoted = JSON.stringify(field);
  await collection(clerk, name, { unique: { odd: [field] } }).insert({ [field]: 1 });
  await assertRejects(() => clerk.putJson(`${name}/b`, { [field]: 1 }), ClerkError, `the same ${quoted}, which`);
  await assertRejects(() => clerk.putJson(`${name}/b`, { [field]: {} }), ClerkError, `the index on ${quoted} cannot`);
  await assertRejects(() => clerk.put(`${name}/\u202e\u0085`, "[]"), ClerkError, "/\\u202e\\u0085");
  for (const code of ["taken", "unindexable"] as const) {
    assertStringIncludes(describeFailure(name, { fields: [field], unique: true }, { code, id: "b" }), quoted);
  }
});
