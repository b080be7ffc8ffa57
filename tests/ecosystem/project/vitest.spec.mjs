import * as balsa from "@balsa/balsa";
import { keyvStore, rateLimitStore, sessionStore, unstorageDriver } from "@balsa/balsa/adapters";
import keyvSuite, { keyvIteratorTests } from "@keyv/test-suite";
import { Cacheable } from "cacheable";
import express from "express";
import { rateLimit } from "express-rate-limit";
import session from "express-session";
import Keyv from "keyv";
import Keyv6 from "keyv6";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { promisify } from "node:util";
import { createStorage } from "unstorage";
import * as vitest from "vitest";
import runnerCases from "./runner_cases.cjs";

const { describe, expect, test } = vitest;

/** Serves an app until the test ends. Returns a function that sends a request, and keeps the first cookie. */
async function serve(app) {
  const listener = app.listen(0, "127.0.0.1");
  await once(listener, "listening");
  vitest.onTestFinished(() => void listener.close().closeAllConnections());
  let cookie = "";
  return async (path) => {
    const response = await fetch(`http://127.0.0.1:${listener.address().port}${path}`, { headers: { cookie } });
    cookie ||= response.headers.getSetCookie()[0]?.split(";")[0] ?? "";
    return await response.text();
  };
}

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
    // This test gives one adapter to two instances.
    const sharing = "iterator() doesn't yield values from other namespaces";
    const refused = (body) => (context) => expect(body(context)).rejects.toThrow("once for each instance");
    const it = (name, body) => vitest.it(name, name === sharing ? refused(body) : body);
    keyvIteratorTests({ ...vitest, it }, Keyv, () => keyvStore(clerk));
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

  test("Cacheable renames its one Keyv instance", async () => {
    for (const secondary of [new Keyv6({ store: keyvStore(clerk) }), keyvStore(clerk)]) {
      await new Cacheable({ secondary, namespace: "app" }).set("a", 1);
      expect(await clerk.deletePrefix("keyv/app/")).toBe(1);
    }
  });

  test.each([[5, Keyv], [6, Keyv6]])("Keyv %i: a second instance is refused, and changes nothing", async (_, Keyv) => {
    const store = keyvStore(clerk);
    const users = new Keyv({ store, namespace: "users" });
    await users.set("ada", "admin");
    for (const options of [{ namespace: "pages" }, {}]) {
      expect(() => new Keyv({ store, ...options })).toThrow("call keyvStore() once for each instance");
    }
    expect(await users.get("ada")).toBe("admin");
  });

  test.each([[5, Keyv], [6, Keyv6]])("Keyv %i: deleteMany answers as with Keyv's own store", async (_, Keyv) => {
    const answers = async (keyv) => {
      for (const key of ["a", "b"]) await keyv.set(key, 1);
      return [await keyv.deleteMany(["a", "missing"]), await keyv.deleteMany(["b"])];
    };
    expect(await answers(new Keyv({ store: keyvStore(clerk) }))).toEqual(await answers(new Keyv()));
  });

  test("unstorage: setItemRaw takes an ArrayBuffer, and a view of a part of it", async () => {
    const storage = createStorage({ driver: unstorageDriver(clerk) });
    const { buffer } = Uint8Array.of(1, 2, 3);
    for (const [raw, bytes] of [[buffer, [1, 2, 3]], [new DataView(buffer, 1, 1), [2]]]) {
      await storage.setItemRaw("raw", raw);
      expect([...await storage.getItemRaw("raw")]).toEqual(bytes);
    }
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
    await expect(call("set", "bad", { number: 1n })).rejects.toThrow('"number" is a bigint');
    await call("clear");
    expect(await call("get", "browser")).toBe(null);
  });

  test.each(["loaded", "reloaded", "new"])(
    "express-session: a slow request with a %s session undoes no logout",
    async (kind) => {
      const [arrived, loggedOut] = [Promise.withResolvers(), Promise.withResolvers()];
      const store = sessionStore(clerk, session);
      const app = express().use(session({ store, secret: "secret", resave: false, saveUninitialized: false }));
      app.get("/visit", ({ session }, response) => response.json(session.visits = (session.visits ?? 0) + 1));
      app.get("/slow", async (request, response) => {
        if (kind !== "loaded") {
          await promisify(request.session[kind === "new" ? "save" : "reload"]).call(request.session);
        }
        arrived.resolve(request.sessionID);
        await loggedOut.promise;
        response.json(request.session.report = "done");
      });
      const get = await serve(app);
      if (kind !== "new") { for (const visits of ["1", "2", "3"]) expect(await get("/visit")).toBe(visits); }
      const slow = get("/slow");
      await store.destroy(await arrived.promise);
      loggedOut.resolve();
      expect([await slow, await store.length()]).toEqual(['"done"', 0]);
    },
  );

  describe("express-rate-limit: several limiters", () => {
    const limiter = (clerk, windowMs, limit, options) =>
      rateLimit({ store: rateLimitStore(clerk, options), windowMs, limit });
    const used = (request, response) => response.json(request.rateLimit.used);
    const settings = [[60_000, 5], [90_000, 5], [60_000, 6], [60_000, 5, { prefix: "limits/b/" }], [60_000, () => 5]];
    const appOf = (clerkOf) =>
      settings.reduce((app, setting, at) => app.get(`/${at}`, limiter(clerkOf(), ...setting), used), express());

    test("count apart, and each together with its twin in another instance", async () => {
      const dataDir = mkdtempSync(`${tmpdir()}/balsa-`);
      const node = await balsa.KvServer.start({ dataDir, listen: "127.0.0.1:0", onEvent() {} });
      const remote = new balsa.Clerk([node.address]);
      vitest.onTestFinished(async () => {
        await remote.close().then(() => node.close());
        rmSync(dataDir, { recursive: true });
      });
      const instances = [await serve(appOf(() => node.clerk())), await serve(appOf(() => remote))];
      for (const [before, get] of instances.entries()) {
        for (const at of settings.keys()) expect(await get(`/${at}`)).toBe(String(before + 1));
      }
    });

    test("one that is created for each request is refused, and keeps its count once it has a prefix", async () => {
      const late = (options) => (...values) =>
        rateLimit({ store: rateLimitStore(clerk, options), limit: 5, validate: false })(...values);
      const get = await serve(
        express()
          .get("/unnamed", late({}), used)
          .get("/", late({ prefix: "limits/search/" }), used)
          .use((error, _request, response, _next) => response.json(error.message)),
      );
      expect(await get("/unnamed")).toBe("1");
      expect(await get("/unnamed")).toContain("would share their counts");
      expect([await get("/"), await get("/"), await get("/")]).toEqual(["1", "2", "3"]);
    });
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
