/**
 * The data of the adapters in the archives. A later release must find it under the same keys, and in the same encoding.
 * What {@link writeAdapterData} writes must never change, because `write.ts` ran it.
 *
 * @module
 */
import { promisify } from "node:util";
import type { Clerk } from "../../../mod.ts";
import { dayMs } from "./expiring_keys.ts";
import { type Checkout, soleNode } from "./stages.ts";

type Adapters = typeof import("../../../kv/adapters/mod.ts");

/** Calls a method that only the adapter's library knows, so that the adapter's type omits it. */
function call(adapter: object, method: string, ...values: unknown[]): Promise<unknown> {
  return Reflect.get(adapter, method).apply(adapter, values);
}

function open(adapters: Adapters, clerk: Clerk) {
  const sessions = adapters.sessionStore(clerk, { Store: class {} });
  return {
    keyv: Object.assign(adapters.keyvStore(clerk), { namespace: "a/é" }),
    unstorage: adapters.unstorageDriver(clerk),
    sessions: { get: promisify(Reflect.get(sessions, "get")), set: promisify(Reflect.get(sessions, "set")) },
    limits: adapters.rateLimitStore(clerk, { prefix: "limits/" }),
    cron: adapters.cronCoordinator(clerk),
  };
}

/** Writes a store with one key of each adapter. */
export async function writeAdapterData({ balsa }: Checkout, adapters: Adapters, out: string): Promise<void> {
  const node = { ...soleNode("n1", 1), dataDir: `${out}/adapters/n1`, onEvent() {} };
  await using _server = await balsa.KvServer.start(node);
  await using clerk = new balsa.Clerk([node.listen]);
  const { keyv, unstorage, sessions, limits, cron } = open(adapters, clerk);
  await call(keyv, "set", "k", "cached");
  await call(unstorage, "setItem", "a:b", "item");
  await call(sessions, "set", "s1", { user: "ann" });
  await call(limits, "init", { windowMs: dayMs });
  await limits.increment("client");
  await cron.shouldRun("tick");
}

/** Returns what each adapter makes of its key. */
export async function readAdapterData(adapters: Adapters, clerk: Clerk): Promise<Record<string, unknown>> {
  const { keyv, unstorage, sessions, limits, cron } = open(adapters, clerk);
  return {
    keyv: await call(keyv, "get", "k"),
    unstorage: await unstorage.getItem("a:b"),
    session: await call(sessions, "get", "s1"),
    hits: (await limits.increment("client")).totalHits,
    runsAgain: await cron.shouldRun("tick"),
  };
}
