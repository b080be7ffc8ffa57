/**
 * A Clerk and one node in another process, beside ioredis and one durable Valkey: plain calls, and the adapters.
 *
 * @module
 */
import {
  type KeyvStore,
  keyvStore,
  rateLimitStore,
  sessionStore,
  unstorageDriver,
} from "../../../../kv/adapters/mod.ts";
import { type CallOptions, type Clerk, step } from "../../../../mod.ts";
import { userOf } from "../../collections/users.ts";
import type { Connection } from "../../peers/valkey_client.ts";
import { remote, sized, valkey } from "../host.ts";
import { type Both, calls, drain, type Group, keyOf, lazy, pool, type Row } from "../row.ts";
import { scatter, single, text, times, type Turn } from "../row.ts";

/** A row beside one Valkey. `how` says what Valkey does, if that is not obvious. */
export function besideValkey(
  how: string,
  open: (clerk: Clerk, redis: Connection, cleanup: AsyncDisposableStack) => Both<Turn> | Promise<Both<Turn>>,
): Row {
  return [how === "" ? "Valkey" : `Valkey, ${how}`, async (cleanup) => {
    const redis = await valkey();
    return await open(await remote(), redis, cleanup);
  }];
}

const keyCount = (): number => sized(20_000, 200);
const anyKey = (at: number): string => keyOf(scatter(at, keyCount()));
const filled = lazy(async () => {
  const clerk = await remote();
  await pool(keyCount(), 256, (at) => clerk.put(keyOf(at), text));
  await (await valkey()).pipeline(times(keyCount(), (at) => ["set", keyOf(at), text])).exec();
});

function getRow(inFlight: number): Row {
  return besideValkey("", async (clerk, redis) => {
    await filled();
    return calls((at) => clerk.get(anyKey(at)), (at) => redis.get(anyKey(at)), { inFlight });
  });
}

function putRow(value: string, inFlight: number): Row {
  const key = (at: number): string => keyOf(at % inFlight, "w/");
  return besideValkey(
    "",
    (clerk, redis) => calls((at) => clerk.put(key(at), value), (at) => redis.call("set", key(at), value), { inFlight }),
  );
}

const megabyte = "x".repeat(1_000_000);

export const net: Group = {
  get: getRow(1),
  get64: getRow(64),
  getMany100: besideValkey("MGET", async (clerk, redis) => {
    await filled();
    const keys = (at: number): string[] => times(100, (n) => anyKey(at + n));
    return calls((at) => clerk.getMany(keys(at)), (at) => redis.mget(keys(at)));
  }),
  scan: besideValkey("KEYS and MGET", async (clerk, redis) => {
    await filled();
    const readAll = async () => redis.mget(await redis.call("keys", "k/*") as string[]);
    return calls(() => drain(clerk.scan({ prefix: "k/" }), keyCount()), readAll, { items: keyCount() });
  }),
  put: putRow(text, 1),
  put64: putRow(text, 64),
  txnGet64: besideValkey("MULTI", (clerk, redis) => {
    const key = (at: number): string => `x/${at % 500}`;
    return calls(
      (at) => clerk.txn({ then: [step.get(key(at)), step.put(key(at), text)] }),
      (at) => redis.multi([["get", key(at)], ["set", key(at), text]]).exec(),
      { inFlight: 64 },
    );
  }),
  signal: ["the same burst of gets without a signal", async () => {
    const clerk = await remote();
    const items = sized(10_000);
    const gets = (options: CallOptions) => () => Promise.all(times(items, () => clerk.get("warm", options)));
    return calls(gets({ signal: new AbortController().signal }), gets({}), { items });
  }],
  append500kB: besideValkey("", async (clerk, redis) => {
    await Promise.all([clerk.put("log", megabyte.slice(500_000)), redis.call("set", "log", megabyte.slice(500_000))]);
    return calls(() => clerk.append("log", "line\n"), () => redis.call("append", "log", "line\n"));
  }),
  get1MB: besideValkey("", async (clerk, redis) => {
    await Promise.all([clerk.put("big", megabyte), redis.call("set", "big", megabyte)]);
    return calls(() => clerk.get("big"), () => redis.get("big"));
  }),
  put1MB: putRow(megabyte, 1),
};

/** Keyv calls these methods, which the adapter's type leaves out. */
interface KeyvBatches {
  getMany(keys: string[]): Promise<unknown>;
  setMany(entries: object[]): Promise<unknown>;
}

/** The methods of express-session's store, without their callbacks. */
type Sessions = Record<"get" | "set" | "touch", (id: string, session?: unknown) => Promise<unknown>>;

/** Fills and empties a cache whose entries have a TTL. */
function cacheOf(clerk: Clerk, redis: Connection) {
  const keyv = keyvStore(clerk) as KeyvStore & KeyvBatches;
  const keys = times(keyCount(), (at) => keyOf(at, "k"));
  const ttl = 600_000;
  return {
    keyv,
    keys,
    fill: [
      () => keyv.setMany(keys.map((key) => ({ key, value: text, ttl }))),
      () => redis.pipeline(keys.map((key) => ["set", key, text, "PX", `${ttl}`])).exec(),
    ],
    clear: [() => keyv.clear(), () => redis.call("flushdb", "sync")],
  } as const;
}

function cacheRow(how: string, timed: "fill" | "clear", before: "fill" | "clear"): Row {
  return besideValkey(how, (clerk, redis) => {
    const cache = cacheOf(clerk, redis);
    const turn = (side: 0 | 1) => single(keyCount(), cache[timed][side], cache[before][side]);
    return [turn(0), turn(1)];
  });
}

const countHit = `local hits = redis.call("incr", KEYS[1])
  if hits == 1 then redis.call("pexpire", KEYS[1], 60000) end
  return {hits, redis.call("pttl", KEYS[1])}`;

export const adapters: Group = {
  session: besideValkey("GET and EXPIRE", async (clerk, redis) => {
    const sessions = sessionStore(clerk, { Store: class {} }) as Sessions;
    const session = { cookie: {}, user: userOf(1) };
    await Promise.all([sessions.set("s", session), redis.call("set", "s", JSON.stringify(session))]);
    return calls(
      async () => sessions.touch("s", await sessions.get("s")),
      async () => JSON.parse(await redis.get("s") as string) && redis.call("expire", "s", 86_400),
    );
  }),
  rateLimit64: besideValkey("one script", async (clerk, redis) => {
    const limits = rateLimitStore(clerk);
    const script = await redis.call("script", "load", countHit) as string;
    const hit = (at: number) => redis.call("evalsha", script, 1, `c${at % 500}`);
    return calls((at) => limits.increment(`c${at % 500}`), hit, { inFlight: 64 });
  }),
  keyvSetMany: cacheRow("a pipeline", "fill", "clear"),
  keyvGetMany: besideValkey("MGET", async (clerk, redis) => {
    const { keyv, keys, fill } = cacheOf(clerk, redis);
    for (const side of fill) await side();
    const some = keys.slice(0, 500);
    return calls(() => keyv.getMany(some), () => redis.mget(some), { items: some.length });
  }),
  unstorageKeys: besideValkey("KEYS", async (clerk, redis) => {
    for (const side of cacheOf(clerk, redis).fill) await side();
    const storage = unstorageDriver(clerk, { prefix: "keyv//" });
    return calls(() => storage.getKeys(), () => redis.call("keys", "k*"), { items: keyCount() });
  }),
  keyvClear: cacheRow("FLUSHDB", "clear", "fill"),
};
