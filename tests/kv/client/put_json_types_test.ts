/** `putJson` checks its type argument, and programs from before that argument still type check. */
import { assertEquals } from "@std/assert";
import { type Clerk, KvServer, step, type StepBuilders } from "../../../kv/mod.ts";

interface User {
  readonly name: string;
}

Deno.test("putJson: checks the value against its type argument", () => {
  // @ts-expect-error A User has a name.
  assertEquals(step.putJson<User>("users/1", {}), step.put("users/1", "{}"));
});

Deno.test("putJson: a stand-in may take a narrower value, or leave its parameters without types", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const steps: Pick<StepBuilders, "putJson"> = { putJson: (key: string, user: User) => step.put(key, user.name) };
  const narrow: Pick<Clerk, "putJson"> = { putJson: (key: string, user: User) => clerk.putJson<User>(key, user) };
  const forwarding: Pick<Clerk, "putJson"> = { putJson: (key, value) => narrow.putJson(key, value) };

  await forwarding.putJson("users/1", { name: "Ada" });
  assertEquals(await clerk.getJson("users/1"), { name: "Ada" });
  assertEquals(steps.putJson("users/1", { name: "Ada" }), step.put("users/1", "Ada"));
});
