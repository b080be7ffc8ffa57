/** How a Clerk reports the store's refusals of writes to a collection, and counts their deletion. */
import { assertEquals, assertRejects } from "@std/assert";
import type { InternalClerkError } from "../../../kv/client/errors.ts";
import { ClerkError, step } from "../../../mod.ts";
import { slow } from "../../support/slow.ts";
import { until } from "../../support/until.ts";
import { inQueueWorld, numbers, type World } from "./queue/world.ts";

async function declare({ clerk, simulation }: World): Promise<void> {
  const indexes = [{ tag: "a", fields: ["email"], unique: true }, { tag: "b", fields: ["tags[]"], unique: false }];
  await clerk.putJson("{q}u@meta/catalog", { format: 1, indexes });
  const isBuilt = async () => (await clerk.getJson("{q}u@meta/catalog")).indexes.every(({ kept }) => kept);
  await until("the build", isBuilt, { clock: simulation.clock });
}

for (const isSharded of [false, true]) {
  const test = (name: string, body: (world: World) => Promise<void>) =>
    slow.test(`${name}${isSharded ? ", on shards" : ""}`, () => inQueueWorld(body, isSharded));

  test("a refused write of a record has a code, and names its step", async (world) => {
    const { clerk } = world;
    await declare(world);
    await clerk.putJson("{q}u/ada", { email: "a" });
    const twin = { then: [step.put("{q}x", ""), step.putJson("{q}u/bob", { email: "a" })] };
    const taken = 'operation 1: the record "ada" has the same email';
    const refusals = [
      [() => clerk.putJson("{q}u/bob", { email: "a" }), "taken", '"{q}u/bob": the record "ada" has the same email'],
      [() => clerk.txn(twin, { idempotencyKey: "k" }), "taken", taken],
      [() => clerk.put("{q}u/bob", "[]"), "invalidRecord", "must be a JSON object"],
      [() => clerk.putJson("{q}u/bob", { email: {} }), "invalidRecord", "the index on email cannot hold"],
      [() => clerk.delete("{q}u@meta/catalog"), "reserved", "only the store changes"],
    ] as const;
    for (const [call, code, text] of refusals) assertEquals((await assertRejects(call, ClerkError, text)).code, code);

    await world.add("job");
    const { promise, resolve } = Promise.withResolvers<InternalClerkError>();
    world.work((job) => job.complete(twin).catch(resolve), { attempts: 1 });
    const { message, refused } = await promise;
    assertEquals(
      [message.includes(taken), refused],
      [true, {
        code: "taken",
        position: 1,
        label: "email",
        holder: "ada",
      }],
    );
  });

  test("deletePrefix counts records whose entries end a batch early", async (world) => {
    const { clerk, store } = world;
    await store.cluster.stop("n1");
    await store.cluster.start("n1", { quotaBytes: 2 ** 26 });
    await world.simulation.sleep(5_000);
    await declare(world);
    await Promise.all(numbers(60).map((id) => clerk.putJson(`{q}u/${id}`, { tags: numbers(1_000) })));
    assertEquals([await clerk.deletePrefix("{q}u/"), await clerk.count({ prefix: "{q}u" })], [60, 1]);
  });
}
