import { assertRejects } from "@std/assert";
import { callsOf } from "../../../../raft/replicate/program/calls.ts";
import { StateError } from "../../../../raft/replicate/state/copy.ts";

Deno.test("replicate: an argument that serialization would empty is refused before it is sent", async () => {
  const calls = Object(callsOf(() => Promise.reject(new Error("The call was sent"))));
  const values = {
    "a promise": Promise.resolve(1),
    "an iterator": [1].values(),
    "an instance of Headers": new Headers({ a: "1" }),
    "an instance of Error": new Error("lost"),
  };
  for (const [description, user] of Object.entries(values)) {
    await assertRejects(() => calls.save(user), StateError, `is ${description}`);
    await assertRejects(() => calls.save({ user }), StateError, `.user is ${description}`);
  }
});
