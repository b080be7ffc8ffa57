/** What a call reveals to the tools around it: its span, and the stack and class of its error. */
import { assert, assertEquals, assertStringIncludes, assertThrows } from "@std/assert";
import {
  Clerk,
  ClerkError,
  CompactedError,
  connect,
  KvServer,
  MemoryPlatform,
  replicate,
  ShardClerk,
  type Tracer,
} from "../../../../../mod.ts";
import { sleep } from "../../../../../raft/common/ports/clock.ts";
import { inWorld } from "../../../../kv/shards/in_world.ts";
import { slow } from "../../../../support/slow.ts";

/** Records each span when it ends. */
function recorder(): Tracer & { spans: Record<string, unknown>[] } {
  const spans: Record<string, unknown>[] = [];
  return {
    spans,
    startSpan(name, { kind, attributes }) {
      const span: Record<string, unknown> = { name, kind, ...attributes };
      return {
        setAttribute: (name, value) => span[name] = value,
        setStatus: ({ code }) => span.status = code,
        end: () => spans.push(span),
      };
    },
  };
}

async function assertNamesCaller(call: () => Promise<unknown>): Promise<void> {
  async function theCaller(): Promise<void> {
    await call();
  }
  assertStringIncludes(await theCaller().then(() => "no error", ({ stack }) => stack), "theCaller");
}

for (const Client of [Clerk, ShardClerk]) {
  const withClerk = (
    tracer: Tracer | undefined,
    test: (clerk: Clerk | ShardClerk, wait: () => Promise<void>) => Promise<void>,
  ) =>
    inWorld({ groups: [1], servers: 1 }, async (world, simulation) => {
      if (Client === ShardClerk) await world.controller().join(world.groups(1));
      const { network, clock, random } = simulation.process("app").start();
      if (Client === ShardClerk) {
        return await test(
          new ShardClerk(world.controllers, { network, clock, random, tracer }),
          () => sleep(clock, 5000),
        );
      }
      const platform = simulation.process("plain").start();
      const server = await KvServer.start({
        id: "n1",
        listen: "plain:1",
        peers: { n1: "plain:1" },
        dataDir: "data",
        platform,
        insecure: true,
        onEvent() {},
      });
      await test(new Clerk([server.address], { network, clock, random, tracer }), () => sleep(clock, 5000));
    });

  slow.test(`${Client.name}: each call has one span, without keys or values`, () => {
    const tracer = recorder();
    return withClerk(tracer, async (clerk, wait) => {
      const calls = {
        putJson: ["secret", { scope: "secret" }],
        get: ["secret"],
        getMany: [["secret", "b"]],
        update: ["secret", () => "secret"],
        compareAndSet: ["b", null, "1", { idempotencyKey: "secret" }],
        keys: [],
        deletePrefix: ["b"],
        lock: ["secret", { leaseMs: 3000 }],
        lease: [{ ttlMs: 3000 }],
        mirror: [{ prefix: "" }],
      };
      for (const [name, values] of Object.entries(calls)) await Reflect.get(clerk, name)(...values);
      await wait(); // for renewals
      await assertNamesCaller(() => clerk.increment("secret"));
      const span = (name: string) => ({ name, kind: 2, "db.system.name": "balsa", "db.operation.name": name });
      assertEquals(tracer.spans, [...Object.keys(calls).map(span), {
        ...span("increment"),
        "error.type": "notANumber",
        status: 2,
      }]);
    });
  });

  Deno.test(`${Client.name}: the stack of a failed call names its caller`, () =>
    withClerk(undefined, async (clerk) => {
      const hasty = { timeoutMs: 0.001 };
      await assertNamesCaller(() => clerk.get("a", hasty));
      await clerk.put("a", "text");
      await clerk.lock("held");
      for (
        const call of [
          () => clerk.increment("a"),
          () => clerk.increment("a", 1, { idempotencyKey: "key" }),
          () => clerk.put("a", "b", hasty),
          () => clerk.count(hasty),
          () => clerk.update("a", () => "b", hasty),
          () => clerk.lock("held", { timeoutMs: 500 }),
          () => clerk.get("a", { signal: AbortSignal.abort() }),
        ]
      ) await assertNamesCaller(call);
    }));
}

slow.test("replicate() and connect(): commands and reads have spans, and stacks name the caller", async () => {
  const [tracer, platform, listen] = [recorder(), new MemoryPlatform(), "127.0.0.1:1"];
  const node = { id: "n1", listen, peers: { n1: listen }, dataDir: "data", platform, clusterName: "shop" };
  await using app = await replicate({
    ...node,
    tracer,
    state: () => ({ n: 0 }),
    commands: { add: (state) => ++state.n },
  });
  await using client = connect<typeof app>([listen], { network: platform.network, clusterName: "shop", tracer });
  for (const one of [app, client]) {
    assertEquals(await one.call.add(), await one.read(({ n }) => n));
    await assertNamesCaller(() => one.call.add(undefined, { signal: AbortSignal.abort() }));
    assertEquals(tracer.spans.splice(0).map((span) => [span.name, span["db.namespace"], span["error.type"]]), [
      ["add shop", "shop", undefined],
      ["read shop", "shop", undefined],
      ["add shop", "shop", "aborted"],
    ]);
  }
});

Deno.test("something else than a tracer is rejected", () => {
  assertThrows(() => new Clerk(["n1:1"], { tracer: {} as Tracer }), ClerkError, "an OpenTelemetry tracer");
});

Deno.test("instanceof accepts the errors of a second copy, but not those of a parent class", async () => {
  const copy = await import(`${import.meta.resolve("../../../../../kv/client/errors.ts")}?copy`);
  class Own extends ClerkError {}
  const classesOf = (value: unknown) => [ClerkError, CompactedError, Own].map((one) => value instanceof one);
  assert(copy.ClerkError !== ClerkError);
  assertEquals(classesOf(new copy.ClerkError("timeout", "")), [true, false, false]);
  assertEquals(classesOf(new copy.CompactedError(1, 2)), [true, true, false]);
  assertEquals(classesOf(new Own("timeout", "")), [true, false, true]);
  for (const other of [null, "", new Error(), { name: "ClerkError" }]) {
    assertEquals(classesOf(other), [false, false, false]);
  }
});
