/** One cell of the search for each reason to refuse a cluster. */
import { assertEquals } from "@std/assert";
import { slow } from "../../support/slow.ts";
import { cells, runCell } from "./search.ts";

const check = (name: string) => async () =>
  assertEquals(await runCell(cells.find((cell) => cell.name === name)!, 1), []);

Deno.test(
  "two clusters: calls pass a copy at the leader's address",
  check("store, calls, same-name copy, follower, steady, new"),
);

for (
  const name of [
    "store, calls, unrelated, leader, steady, new",
    "store, calls, renamed copy, leader, tunnel down, used",
    "store, calls, same-name copy, leader, no majority, used",
    "store, calls, same-name copy, follower, tunnel down, used",
    "store, calls, same-name copy, follower, node removed, new",
    "store, calls, unrelated, follower, address reused, used",
    "shards, calls, same-name copy, follower, no majority, new",
  ]
) slow.test(`two clusters: ${name}`, check(name));
