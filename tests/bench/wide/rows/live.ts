/**
 * Locks, watches and mirrors on one node, beside one durable Valkey.
 *
 * @module
 */
import { connectValkey } from "../../peers/valkey_client.ts";
import { remote, server, sized } from "../host.ts";
import { calls, drain, type Group, keyOf, pool, type Row, text, times } from "../row.ts";
import { besideValkey } from "./network.ts";

const unlock = 'if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) end';

/** Valkey has no queue for a lock, so its holders follow each other without waiting. */
function lockRow(waiters: number): Row {
  return besideValkey("SET NX and a script", async (clerk, redis) => {
    const script = await redis.call("script", "load", unlock) as string;
    const setAndDelete = async (at: number): Promise<void> => {
      await redis.call("set", "l", at, "PX", 10_000, "NX");
      await redis.call("evalsha", script, 1, "l", at);
    };
    return calls(
      () => Promise.all(times(waiters, async () => (await clerk.lock("l")).release())),
      () => pool(waiters, 1, setAndDelete),
      { items: waiters },
    );
  });
}

/** Counts the deliveries of one write. */
export class Deliveries {
  #left = 0;
  #all = Promise.withResolvers<void>();

  readonly note = (): void => {
    if (--this.#left === 0) this.#all.resolve();
  };

  /** Resolves when `write` has been delivered `count` times. */
  of(count: number, write: () => Promise<unknown>): Promise<void> {
    this.#left = count;
    this.#all = Promise.withResolvers();
    void write();
    return this.#all.promise;
  }

  /** Notes each item. */
  async follow(items: AsyncIterable<unknown>): Promise<void> {
    for await (const _ of items) this.note();
  }
}

/** The time from a write until all watches of its key have seen it. */
function watchRow(name: string, sizes: () => { keys: number; perKey: number }): Row {
  return besideValkey("SET and PUBLISH", async (clerk, redis, cleanup) => {
    const { keys, perKey } = sizes();
    const key = (at: number): string => `${name}/${at % keys}`;
    const deliveries = new Deliveries();
    const watches = times(keys * perKey, (at) => clerk.watch({ key: key(at) }));
    cleanup.defer(async () => void await Promise.all(watches.map((watch) => watch.return())));
    for (const watch of watches) void deliveries.follow(watch);
    await Promise.all(watches.map((watch) => watch.started));
    // ioredis has one subscription for a channel, and its listeners share it.
    const subscriber = cleanup.adopt(connectValkey(await server("valkey")), (connection) => connection.disconnect());
    subscriber.on("message", () => times(perKey, deliveries.note));
    await subscriber.subscribe(...times(keys, key));
    const publish = (key: string) => redis.multi([["set", key, text], ["publish", key, text]]).exec();
    return calls(
      (at) => deliveries.of(perKey, () => clerk.put(key(at), text)),
      (at) => deliveries.of(perKey, () => publish(key(at))),
    );
  });
}

export const live: Group = {
  lock: lockRow(1),
  lock100: lockRow(100),
  watch: watchRow("one", () => ({ keys: 1, perKey: 1 })),
  watchSame: watchRow("same", () => ({ keys: 1, perKey: sized(1_000) })),
  watchOwn: watchRow("own", () => ({ keys: sized(1_000), perKey: 1 })),
  mirror: ["a scan of the same keys", async () => {
    const clerk = await remote();
    const items = sized(20_000);
    await pool(items, 256, (at) => clerk.put(keyOf(at), text));
    const mirror = async () => (await clerk.mirror({ prefix: "k/" }))[Symbol.asyncDispose]();
    return calls(mirror, () => drain(clerk.scan({ prefix: "k/" }), items), { items });
  }],
};
