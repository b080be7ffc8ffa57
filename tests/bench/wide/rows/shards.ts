/**
 * A `ShardClerk` on two groups of one node each, with the default number of shards, beside a Clerk of one node.
 *
 * @module
 */
import { type Clerk, ShardClerk } from "../../../../mod.ts";
import { expect } from "../../collections/users.ts";
import { patient, remote, server, sized } from "../host.ts";
import { type Both, drain, type Group, keyOf, lazy, pool, type Row, same, scatter, text, times } from "../row.ts";

type AnyClerk = Clerk | ShardClerk;

const keyCount = (): number => sized(30_000, 200);
const anyKey = (at: number): string => keyOf(scatter(at, keyCount()));

const clerks = lazy(async (): Promise<Both<AnyClerk>> => {
  const both = [new ShardClerk(await server("shards"), patient), await remote()] as const;
  for (const clerk of both) await pool(keyCount(), 256, (at) => clerk.put(keyOf(at), text));
  return both;
});

function row(call: (clerk: AnyClerk, at: number) => unknown, inFlight = 1): Row {
  return ["a Clerk", async () => same(await clerks(), call, { inFlight })];
}

export const shard: Group = {
  get: row((clerk, at) => clerk.get(anyKey(at))),
  get64: row((clerk, at) => clerk.get(anyKey(at)), 64),
  getMany100: row((clerk, at) => clerk.getMany(times(100, (n) => anyKey(at + n)))),
  range20: row((clerk, at) => clerk.range({ prefix: "k/", from: anyKey(at), limit: 20 })),
  count: row(async (clerk) => expect(await clerk.count({ prefix: "k/" }) === keyCount())),
  scan: ["a Clerk", async () => {
    const items = keyCount();
    return same(await clerks(), (clerk) => drain(clerk.scan({ prefix: "k/" }), items), { items });
  }],
  put64: row((clerk, at) => clerk.put(anyKey(at), text), 64),
};
