require("./runner_cases.cjs")(globalThis, jest, require("@balsa/balsa"));

test("all entry points load, and share their classes", () => {
  for (const name of ["raft", "http", "testing", "adapters", "collections"]) require(`@balsa/balsa/${name}`);
  expect(require("@balsa/balsa/kv").Clerk).toBe(require("@balsa/balsa").Clerk);
});

test("a second copy works although it was loaded under fake timers, and its errors are recognized", async () => {
  const first = require("@balsa/balsa");
  jest.useFakeTimers();
  jest.resetModules();
  const { KvServer } = require("@balsa/balsa");
  expect(KvServer).not.toBe(first.KvServer);
  const server = await KvServer.inMemory();
  const clerk = server.clerk();
  await clerk.put("a", "text");
  await expect(clerk.increment("a")).rejects.toBeInstanceOf(first.ClerkError);
  await clerk.close();
  await server.close();
});
