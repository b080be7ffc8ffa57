import { assertEquals } from "@std/assert";
import type { Clerk } from "../../../mod.ts";
import { askServer } from "../../../shell/common/session.ts";

Deno.test("askServer: the timeout is for each round trip, so a distant server is not reported as down", async () => {
  const cancel = new AbortController().signal;
  let given: Parameters<Clerk["status"]>[1];
  const status = (_address: string, options: typeof given): Promise<object> => {
    given = options;
    return Promise.resolve({});
  };
  const { kind } = await askServer({ status } as Clerk, "127.0.0.1:7001", cancel, 800);
  assertEquals([kind, given?.timeoutMs, given?.signal === cancel], ["up", 800, true]);
});
