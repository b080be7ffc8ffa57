/**
 * Tests stale reads from servers that cannot answer them. Such a server is not a member, or has not heard from a leader
 * yet.
 */
import { assertEquals, assertMatch, assertRejects } from "@std/assert";
import { Clerk, ClerkError, KvServer } from "../../../../../kv/mod.ts";
import { MemoryPlatform } from "../../../../../raft/mod.ts";
import { slow } from "../../../../support/slow.ts";

const peers = { n1: "127.0.0.1:1", n2: "127.0.0.1:2", n3: "127.0.0.1:3" };
const stale = { consistency: "stale" } as const;

Deno.test("a stale read fails over from a non-member to a member", async () => {
  const platform = new MemoryPlatform();
  const { n1, n2 } = peers;
  await using member = await KvServer.start({ id: "n1", listen: n1, peers: { n1 }, dataDir: "n1", platform });
  await using own = member.clerk();
  await own.put("k", "v");
  await using _nonMember = await KvServer.start({ id: "n2", listen: n2, join: [n1], dataDir: "n2", platform });
  for (const order of [0, 0.9]) {
    await using clerk = new Clerk([n2, n1], { network: platform.network, random: { next: () => order } });
    assertEquals(await clerk.get("k", stale), "v");
    assertEquals(await clerk.count(stale), 1);
  }
});

Deno.test("a stale read fails if no server is a member, and the error includes the server's reason", async () => {
  const platform = new MemoryPlatform();
  const { n1, n2 } = peers;
  await using _nonMember = await KvServer.start({ id: "n2", listen: n2, join: [n1], dataDir: "n2", platform });
  await using clerk = new Clerk([n2], { network: platform.network, timeoutMs: 300 });
  for (const read of [() => clerk.get("k", stale), () => clerk.count(stale)]) {
    const { code, message } = await assertRejects(read, ClerkError);
    assertEquals(code, "timeout");
    assertMatch(
      message,
      /^Cannot .*: no answer within 300 ms; 127\.0\.0\.1:2 says: n2 waits: no answer from 127\.0\.0\.1:1/,
    );
  }
});

slow.test("a restarted member answers stale reads only after it has heard from a leader", async () => {
  const platform = new MemoryPlatform();
  const start = (id: keyof typeof peers): Promise<KvServer> =>
    KvServer.start({ id, listen: peers[id], peers, dataDir: id, platform });
  {
    await using first = await start("n1");
    await using _others = await start("n2");
    await using _last = await start("n3");
    await using clerk = first.clerk();
    await clerk.put("k", "v");
  }
  await using _alone = await start("n1");
  await using clerk = new Clerk([peers.n1], { network: platform.network });
  const { message } = await assertRejects(() => clerk.get("k", { ...stale, timeoutMs: 300 }), ClerkError);
  assertMatch(
    message,
    /; 127\.0\.0\.1:1 says: this server is not a member, or has not heard from a leader since it started$/,
  );
  await using _second = await start("n2");
  assertEquals(await clerk.get("k", stale), "v");
});
