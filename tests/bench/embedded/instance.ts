/**
 * One instance of an app with an embedded node, whose options are the argument, as JSON. For each {@link InstanceLoad} on
 * its standard input, it prints an {@link InstanceResult}. Runs on Deno, Node and Bun.
 *
 * @module
 */
import process from "node:process";
import { createInterface } from "node:readline";
import { type Consistency, KvServer } from "../../../mod.ts";
import { measureAtOnce } from "../measure.ts";

export interface InstanceLoad {
  readonly inFlight: number;
  readonly seconds: number;
  readonly consistency: Consistency;
  /** In [0, 1]. The other calls are gets. */
  readonly putShare: number;
}

export interface InstanceResult {
  readonly perSecond: number;
  readonly isLeader: boolean;
}

const value = "v".repeat(100);
const keys = Array.from({ length: 1_000 }, (_, at) => `key${at}`);

const server = await KvServer.start({ ...JSON.parse(process.argv[2] ?? ""), onEvent() {} });
const clerk = server.clerk();
await Promise.all(keys.map((key) => clerk.put(key, value, { timeoutMs: 60_000 })));
for await (const line of createInterface({ input: process.stdin })) {
  const { inFlight, seconds, consistency, putShare }: InstanceLoad = JSON.parse(line);
  const { perSecond } = await measureAtOnce(inFlight, seconds, (done) => {
    const key = keys[Math.floor(Math.random() * keys.length)] ?? "";
    void (Math.random() < putShare ? clerk.put(key, value) : clerk.get(key, { consistency })).then(done);
  });
  console.log(JSON.stringify({ perSecond, isLeader: server.status().role === "leader" } satisfies InstanceResult));
}
process.exit();
