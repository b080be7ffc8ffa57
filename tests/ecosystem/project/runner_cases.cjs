/** The cases that Jest and Vitest share. `timers` is `jest` or `vi`. */
const { mkdtempSync } = require("node:fs");

module.exports = ({ test, expect, afterEach }, timers, { Clerk, ClerkError, KvServer, MemoryPlatform, replicate }) => {
  const open = [];
  const use = (resource) => (open.push(resource), resource);
  afterEach(async () => {
    timers.useRealTimers();
    while (open.length > 0) await open.pop().close();
  });
  const listen = "127.0.0.1:0";
  const onDisk = () => ({
    id: "n1",
    listen,
    peers: { n1: listen },
    dataDir: `${mkdtempSync("data-")}/n1`,
    onEvent() {},
  });
  const unanswered = (timeoutMs) =>
    use(new Clerk(["nobody:1"], { timeoutMs, network: new MemoryPlatform().network })).get("a").catch((error) => error);

  for (
    const [where, start] of [["in memory", () => KvServer.inMemory()], ["on disk", () => KvServer.start(onDisk())]]
  ) {
    for (const when of ["before", "after"]) {
      test(`a store ${where} works under fake timers installed ${when} its start, and afterwards`, async () => {
        if (when === "before") timers.useFakeTimers();
        const clerk = use(use(await start()).clerk());
        await clerk.put("a", Uint8Array.of(1));
        if (when === "after") timers.useFakeTimers();
        await clerk.append("a", Uint8Array.of(2));
        expect((await unanswered(150)).code).toBe("timeout");
        timers.useRealTimers();
        expect(await clerk.getBytes("a")).toEqual(Uint8Array.of(1, 2));
        expect(await unanswered(150)).toBeInstanceOf(ClerkError);
      });
    }
  }

  for (const how of ["advanceClock", "advancing fake timers"]) {
    test(`${how} expires a key on time`, async () => {
      timers.useFakeTimers();
      const server = use(await KvServer.inMemory());
      const advance = (ms) => how === "advanceClock" ? server.advanceClock(ms) : timers.advanceTimersByTimeAsync(ms);
      const clerk = use(server.clerk());
      await clerk.put("a", "1", { ttlMs: 60_000 });
      await advance(59_000);
      expect(await clerk.get("a")).toBe("1");
      await advance(2_000);
      expect(await clerk.get("a")).toBe("");
      timers.useRealTimers();
      await clerk.put("a", "2", { ttlMs: 60_000 });
      expect(await clerk.get("a")).toBe("2");
      await server.advanceClock(61_000);
      expect(await clerk.get("a")).toBe("");
    });
  }

  test("advancing fake timers ends a call at its timeout", async () => {
    timers.useFakeTimers();
    let code;
    unanswered(100_000).then((error) => code = error.code);
    await timers.advanceTimersByTimeAsync(50_000);
    expect(code).toBe(undefined);
    await timers.advanceTimersByTimeAsync(50_001);
    expect(code).toBe("timeout");
  });

  test("a program runs, closes and restarts under fake timers", async () => {
    timers.useFakeTimers();
    const options = { ...onDisk(), state: () => ({ all: [] }), commands: { add: ({ all }, one) => all.push(one) } };
    const first = await replicate(options);
    await first.call.add({ at: new Date(5) });
    await first.close();
    expect(await use(await replicate(options)).read(({ all }) => all)).toEqual([{ at: new Date(5) }]);
  });

  test("an error of the operating system is recognized", async () => {
    const { address } = use(await KvServer.start(onDisk()));
    await expect(KvServer.start({ ...onDisk(), listen: address, peers: { n1: address } })).rejects.toThrow(
      "port is in use",
    );
  });
};
