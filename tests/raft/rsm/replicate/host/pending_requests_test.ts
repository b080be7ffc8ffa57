import { assertEquals, assertRejects } from "@std/assert";
import { PendingRequests } from "../../../../../raft/rsm/replicate/host/pending_requests.ts";

Deno.test("a request is pending until its handler returns or throws", async () => {
  const app = { fetch: (response: Promise<string>) => response };
  const requests = new PendingRequests(app);
  const failing = Promise.withResolvers<string>();
  const failed = app.fetch(failing.promise);
  assertEquals([await app.fetch(Promise.resolve("ok")), requests.unanswered], ["ok", 1]);
  failing.reject(new RangeError());
  await assertRejects(() => failed, RangeError);
  assertEquals(requests.unanswered, 0);
});

Deno.test("a synchronous handler keeps its result and its `this`, also in a frozen app", () => {
  const app = {
    greeting: "hello",
    fetch() {
      return this.greeting;
    },
  };
  for (const one of [Object.freeze({ ...app }), app]) {
    const requests = new PendingRequests(one);
    assertEquals([one.fetch(), requests.unanswered], ["hello", 0]);
  }
});
