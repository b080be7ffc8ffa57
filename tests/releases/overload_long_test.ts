/** Clients and servers of 0.4.0 work with today's under overload, although their flow control differs. */
import { assertEquals, assertLess } from "@std/assert";
import { fileURLToPath } from "node:url";
import type { ClerkError } from "../../mod.ts";
import { overload, withClerks } from "../ordinary/capacity/measure.ts";
import { atCapacity } from "../ordinary/capacity/scenarios.ts";
import { type Library, loadLibrary } from "../ordinary/cluster.ts";
import { type Bundle, unpackBundle } from "./bundle.ts";

const current = await loadLibrary(fileURLToPath(new URL("../..", import.meta.url)));

/** Returns today's library with one class of 0.4.0. */
async function mixedLibrary(old: keyof Bundle): Promise<Library> {
  const dir = await Deno.makeTempDir({ prefix: "balsa-overload-" });
  await using stack = new AsyncDisposableStack();
  stack.defer(() => Deno.remove(dir, { recursive: true }));
  const bundle: Bundle = await import(await unpackBundle("0.4.0", dir));
  return { ...current, [old]: bundle[old] };
}

for (const old of ["Clerk", "KvServer"] as const) {
  for (const name of ["few-clients", "many-clients", "slow-disks"]) {
    Deno.test(`overload with the ${old} of 0.4.0, ${name}: work continues, and outcomes are true`, async () => {
      const scenario = atCapacity[name]!;
      const trial = { library: await mixedLibrary(old), seed: 1, shift: 0 };
      await withClerks(trial, scenario, async (cluster, clerks) => {
        const padding = { kind: "put", key: "padding", value: new Uint8Array(scenario.valueBytes) } as const;
        const outcomes: string[] = [];
        const { unused, unknown } = await overload(cluster, scenario, 3, (n) => {
          const call = clerks[n % clerks.length]!.txn({
            then: [padding, { kind: "append", key: "log", value: `${n} ` }],
          });
          call.then(() => outcomes[n] = "done", ({ code }: ClerkError) => outcomes[n] = code);
          return call;
        });
        assertLess(unused, 15);
        assertLess(unknown, 10);
        assertLess(outcomes.length / 2, outcomes.filter((outcome) => outcome === "overloaded").length);

        // A client may shed calls for one more timeout. Then it must have recovered.
        await cluster.simulation.sleep(scenario.timeoutMs);
        await Promise.all(clerks.map((clerk) => clerk.put("key", "")));
        const log = (await clerks[0]!.get("log")).trim().split(" ").map(Number);
        const executed = new Set(log);
        assertEquals(executed.size, log.length);
        for (const [n, outcome] of outcomes.entries()) {
          if (outcome !== "unknown") assertEquals(executed.has(n), outcome === "done", `call ${n} was ${outcome}`);
        }
      });
    });
  }
}
