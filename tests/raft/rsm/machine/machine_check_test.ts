import { assertStrictEquals } from "@std/assert";
import { durableStateOf } from "../../../../raft/rsm/machine/machine_check.ts";

Deno.test("a member named durable is a state on disk only if it has the methods of one", () => {
  const durable = { position: () => null, commit() {}, reset() {} };
  assertStrictEquals(durableStateOf({ durable }), durable);
  assertStrictEquals(durableStateOf({ durable: true }), undefined);
});
