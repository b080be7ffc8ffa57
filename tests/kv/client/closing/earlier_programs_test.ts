/** Programs from before `close` had options still type check, and work. */
import { assert, assertEquals } from "@std/assert";
import { Clerk, type CloseOptions, KvServer, ShardClerk } from "../../../../mod.ts";

const nowhere = ["127.0.0.1:1"];

Deno.test("close: a subclass or a stand-in can have parameters of its own", async () => {
  const seen: unknown[] = [];
  class WithReason extends Clerk {
    override close(reason?: string): Promise<void> {
      seen.push(reason);
      return super.close();
    }
  }
  class WithOptions extends ShardClerk {
    override close({ flush = false }: { flush?: boolean } = {}): Promise<void> {
      seen.push(flush);
      return super.close();
    }
  }
  const standIn: Pick<KvServer, "close"> = { close: (force = false) => Promise.resolve(void seen.push(force)) };
  await new WithReason(nowhere).close("deploy");
  await new WithOptions(nowhere).close({ flush: true });
  await standIn.close();
  assertEquals(seen, ["deploy", true, false]);
});

Deno.test("close: a wrapper can pass on whatever it is given", async () => {
  const clerk = new Clerk(nowhere);
  const sharded = new ShardClerk(nowhere);
  const seen: unknown[] = [];
  const closeClerk = clerk.close.bind(clerk);
  const closeSharded = sharded.close;
  clerk.close = (...args) => closeClerk(...args).then(() => void seen.push("plain"));
  sharded.close = (...args) => closeSharded.apply(sharded, args).then(() => void seen.push("sharded"));
  await using server = await KvServer.inMemory();
  const spy: Pick<KvServer, "close"> = { close: (...args) => server.close(...args) };
  await clerk.close();
  await sharded.close();
  await spy.close();
  assertEquals(seen, ["plain", "sharded"]);
});

Deno.test("close: one loop can close a worker, a Clerk and a server", async () => {
  const server = await KvServer.inMemory();
  const clerk = server.clerk();
  const worker = clerk.queue("jobs").work(() => {});
  for (const part of [worker, clerk, new ShardClerk(nowhere), server]) await part.close();
  assert(await clerk.get("k").catch(({ code }) => code === "closed"));
});

Deno.test("close: it can be a listener", async () => {
  const clerk = new Clerk(nowhere);
  const listener: (event: Event) => Promise<void> = clerk.close.bind(clerk);
  await listener(new Event("unload"));
  assert(await clerk.get("k").catch(({ code }) => code === "closed"));
  const passOn = (options?: CloseOptions): Promise<void> => clerk.close(options);
  await passOn();
  // @ts-expect-error `close` takes any value, but a program can still have its options checked.
  await passOn({ waitfor: Promise.resolve() });
  const onError: (error: unknown) => void = clerk.close.bind(clerk);
  onError(new Error("lost"));
});
