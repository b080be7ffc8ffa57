/** Checks that the scenario uses every public method of nodes, clients and `follow()` iterators. */
import { assertEquals } from "@std/assert";
import { Follow } from "../../../raft/replicate/feed/follow.ts";
import { runReplicate } from "./replicate.ts";

/** It writes a real file, which cannot happen in virtual time. `tests/raft/server/short_runs_test.ts` calls it. */
const notSimulated = ["node.saveBackup"];

Deno.test("replicate scenario: each public method is called", async () => {
  const [offered, used] = [new Set<string>(), new Set<string>()];
  function record<Target extends object>(kind: string, target: Target): Target {
    const keys = Reflect.ownKeys(target instanceof Follow ? Follow.prototype : target);
    for (const key of keys) if (key !== "constructor") offered.add(`${kind}.${String(key)}`);
    const proxy: Target = new Proxy(target, {
      get(_, key): unknown {
        used.add(`${kind}.${String(key)}`);
        const value: unknown = Reflect.get(target, key);
        if (typeof value !== "function") return value;
        return (...values: unknown[]) => {
          const result: unknown = value.apply(target, values);
          if (result === target) return proxy;
          return result instanceof Follow ? record(`${kind}.follow()`, result) : result;
        };
      },
    });
    return proxy;
  }
  const unused = (): string[] => [...offered].filter((name) => !used.has(name));
  for (let seed = 1; seed === 1 || (seed <= 10 && unused().length > notSimulated.length); seed++) {
    assertEquals((await runReplicate(seed, {}, record)).violation, null, `seed ${seed}`);
  }
  assertEquals(unused(), notSimulated);
  assertEquals([offered.has("node.follow().next"), offered.has("client.follow().next")], [true, true]);
});
