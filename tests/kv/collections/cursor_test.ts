/** A cursor continues only its own query. */
import { assertEquals, assertMatch } from "@std/assert";
import { collection, transact } from "../../../kv/collections/mod.ts";
import { numbers } from "../client/queue/world.ts";
import { errorOf, name, test } from "./shop.ts";

test("another query's cursor is refused", async (_, { clerk }) => {
  const indexes = { byTime: ["state", "time"], bySize: ["state", "size"] };
  const issues = collection(clerk, name, { indexes });
  await issues.insertMany(numbers(5).map((n) => ({ state: "open", time: 100 + n, size: n })));
  const query = { index: "byTime", equals: ["open"] };
  const { cursor } = await issues.list({ ...query, limit: 2 });

  const changes = [
    { index: "bySize" },
    { equals: ["closed"] },
    { equals: [] },
    { from: 1 },
    { to: 999 },
    { reverse: true },
  ];
  const calls = [
    ...changes.map((change) => () => issues.list({ ...query, ...change, cursor })),
    () => issues.list({ cursor }),
    () => issues.list({ ...query, cursor: cursor.slice(0, -4) }),
    async () => await issues.scan({ ...query, reverse: true, cursor }).next(),
    () => collection(clerk, "other", { indexes }).list({ ...query, cursor }),
  ];
  for (const call of calls) assertMatch((await errorOf(call())).message, /or of another query/);

  const renamed = collection(clerk, name, { indexes: { newName: indexes.byTime } });
  const rests = [
    (await issues.list({ ...query, reverse: false, from: null, consistency: "stale", cursor })).records,
    (await renamed.list({ ...query, index: "newName", cursor })).records,
    (await transact(clerk, (tx) => issues.list({ ...query, cursor, tx }))).records,
    await Array.fromAsync(issues.scan({ ...query, cursor })),
  ];
  for (const rest of rests) assertEquals(rest.map(({ size }) => size), [2, 3, 4]);
});
