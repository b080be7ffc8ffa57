/** Reads through `connect()` are linearizable. */
import { assert } from "@std/assert";
import { withShop } from "./shop.ts";

Deno.test("connect: concurrent reads see every call that was acknowledged before them, even while leaders change", async () => {
  await withShop(3, async (shop) => {
    const clients = ["w1", "w2", "w3"].map((name) => shop.client(name));
    let [answered, isStopped] = [0, false];
    const writing = (async () => {
      while (!isStopped) answered = await clients[0]!.call.earn("bob", { timeoutMs: 60_000 });
    })();
    let reads = 0;
    const readers = clients.flatMap((client) =>
      Array.from({ length: 4 }, async () => {
        while (!isStopped) {
          const minimum = answered;
          const seen = await client.read(({ accounts }) => accounts.bob ?? 0, { timeoutMs: 60_000 });
          assert(seen >= minimum, `read ${seen} after a call had returned ${minimum}`);
          reads++;
        }
      })
    );
    for (let restart = 0; restart < 6; restart++) {
      await shop.simulation.sleep(1000);
      const id = `n${restart % 3 + 1}`;
      shop.kill(id);
      await shop.start(id);
    }
    isStopped = true;
    await Promise.all([writing, ...readers]);
    assert(reads > 1000 && answered > 100, `${reads} reads, ${answered} calls`);
    for (const client of clients) await client[Symbol.asyncDispose]();
  });
});
