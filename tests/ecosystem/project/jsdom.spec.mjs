// @vitest-environment jsdom
import { Clerk, KvServer, step } from "@balsa/balsa";
import { Buffer } from "node:buffer";
import { mkdtempSync } from "node:fs";
import { expect, test } from "vitest";

test("a store keeps Node's bytes, over TCP and across a snapshot and a restart", async () => {
  const bytes = Buffer.from([1, 2]);
  expect(bytes instanceof Uint8Array).toBe(false);
  const options = { listen: "127.0.0.1:0", dataDir: `${mkdtempSync("data-")}/n1`, maxRaftState: 1024, onEvent() {} };
  const server = await KvServer.start(options);
  const clerk = new Clerk([server.address]);
  await clerk.put("a", bytes, { idempotencyKey: "first" });
  await clerk.append("a", new TextEncoder().encode("\x03"));
  await clerk.transaction({ compare: [{ key: "a", value: Buffer.from([1, 2, 3]) }], then: [step.put("b", bytes)] });
  while (server.status().snapshotIndex === 0) await clerk.put("padding", Buffer.alloc(10_000));
  await clerk.close();
  await server.close();

  const restarted = await KvServer.start(options);
  const values = await Promise.all(["a", "b"].map((key) => restarted.clerk().getBytes(key)));
  expect(values.map((value) => [...value])).toEqual([[1, 2, 3], [1, 2]]);
  await restarted.close();
});
