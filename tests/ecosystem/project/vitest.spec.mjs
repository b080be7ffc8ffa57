import * as balsa from "@balsa/balsa";
import { keyvStore, rateLimitStore, sessionStore, unstorageDriver } from "@balsa/balsa/adapters";
import keyvSuite, { keyvIteratorTests } from "@keyv/test-suite";
import { Cacheable } from "cacheable";
import { rateLimit } from "express-rate-limit";
import session from "express-session";
import Keyv from "keyv";
import Keyv6 from "keyv6";
import { spawnSync } from "node:child_process";
import process from "node:process";
import { promisify } from "node:util";
import { createStorage } from "unstorage";
import * as vitest from "vitest";
import runnerCases from "./runner_cases.cjs";

const { describe, expect, test } = vitest;

describe("Vitest", () => runnerCases(vitest, vitest.vi, balsa));

describe("adapters", () => {
  let server, clerk;
  vitest.beforeEach(async () => {
    server = await balsa.KvServer.inMemory();
    clerk = server.clerk();
    return () => clerk.close().then(() => server.close());
  });

  describe("Keyv's own suite", () => {
    keyvSuite(vitest, Keyv, () => keyvStore(clerk));
    keyvIteratorTests(vitest, Keyv, () => keyvStore(clerk));
  });

  test.each([[5, Keyv], [6, Keyv6]])(
    "Keyv %i: the store expires keys, and namespaces are separate",
    async (_, Keyv) => {
      const [outer, inner] = ["a", "a/b"].map((namespace) => new Keyv({ store: keyvStore(clerk), namespace }));
      await outer.set("kept", 1);
      await inner.setMany([{ key: "short", value: 2, ttl: 60_000.5 }, { key: "long", value: "", ttl: 1e13 }]);
      await outer.clear();
      expect([await outer.has("kept"), await inner.getMany(["short", "none"])]).toEqual([false, [2, undefined]]);
      await server.advanceClock(61_000);
      expect(await Array.fromAsync(inner.iterator())).toEqual([["long", ""]]);
    },
  );

  test("Cacheable renames its one Keyv instance without a warning", async () => {
    const warn = vitest.vi.spyOn(console, "warn");
    vitest.onTestFinished(() => warn.mockRestore());
    await new Cacheable({ secondary: new Keyv({ store: keyvStore(clerk) }), namespace: "app" }).set("a", 1);
    expect([await clerk.count({ prefix: "keyv/app/" }), warn.mock.calls]).toEqual([1, []]);
  });

  test.each(["keyv", "keyv6"])("two instances of %s that share an adapter cause a warning", (name) => {
    const program = `import { Clerk } from "@balsa/balsa";
      import { keyvStore } from "@balsa/balsa/adapters";
      import Keyv from "${name}";
      const store = keyvStore(new Clerk(["127.0.0.1:1"]));
      new Keyv({ store, namespace: "keyv" }).namespace = "users";
      console.warn("renamed");
      new Keyv({ store, namespace: "pages" });`;
    const { stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", program], { encoding: "utf8" });
    expect(stderr).toMatch(/^renamed\n.*If two Keyv instances share it/);
  });

  test("unstorage", async () => {
    const storage = createStorage({ driver: unstorageDriver(clerk) });
    const events = [];
    const unwatch = await storage.watch((...event) => events.push(event.join(" ")));
    await storage.setItem("a:json", { n: 1 }, { ttl: 60 });
    await storage.setItemRaw("raw", Uint8Array.of(104, 105));
    expect([await storage.getItem("a:json"), await storage.getItem("raw")]).toEqual([{ n: 1 }, "hi"]);
    expect(await storage.getItemRaw("raw")).toEqual(Uint8Array.of(104, 105));
    await server.advanceClock(61_000);
    expect([await storage.hasItem("a:json"), await storage.getItem("a:json")]).toEqual([false, null]);
    await vitest.vi.waitFor(() => expect(events).toEqual(["update a:json", "update raw", "remove a:json"]), 30_000);
    await unwatch();
    await storage.setItems(Array.from({ length: 1100 }, (_, at) => ({ key: `many:${at}`, value: "" })));
    await storage.removeItem("many:0");
    expect(await storage.getKeys("many")).toHaveLength(1099);
    await clerk.put("other", "kept");
    await storage.clear();
    await storage.dispose();
    expect(await clerk.count()).toBe(1);
  });

  test("express-session", async () => {
    const store = sessionStore(clerk, session);
    const call = (name, ...values) => promisify(store[name]).apply(store, values);
    const lasting = (ms) => ({ cookie: { expires: new Date(Date.now() + ms) } });
    for (const id of ["touched", "idle", "destroyed"]) await call("set", id, lasting(60_000));
    await call("set", "over", lasting(-1));
    await call("set", "browser", { cookie: {}, user: "ada" });
    await call("destroy", "destroyed");
    for (const id of ["touched", "destroyed"]) await call("touch", id, lasting(600_000));
    expect(await call("length")).toBe(3);
    await server.advanceClock(61_000);
    expect((await call("all")).map(({ id }) => id)).toEqual(["browser", "touched"]);
    expect((await call("load", "browser")).user).toBe("ada");
    await expect(call("set", "bad", { number: 1n })).rejects.toThrow("BigInt");
    await call("clear");
    expect(await call("get", "browser")).toBe(null);
  });

  test("express-rate-limit", async () => {
    const store = rateLimitStore(clerk);
    const limiter = rateLimit({ store, windowMs: 600_000 });
    await store.increment("ada");
    await server.advanceClock(400_000);
    const { totalHits, resetTime } = await store.increment("ada");
    expect([totalHits, Math.round((resetTime - Date.now()) / 100_000)]).toEqual([2, 2]);
    await store.decrement("ada");
    expect((await limiter.getKey("ada")).totalHits).toBe(1);
    await server.advanceClock(200_000);
    await store.decrement("ada");
    await store.increment("bob");
    await limiter.resetKey("bob");
    expect(await clerk.count()).toBe(0);
  });
});
