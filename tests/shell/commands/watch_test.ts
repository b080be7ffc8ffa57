import { assertEquals } from "@std/assert";
import { KvServer } from "../../../kv/mod.ts";
import { LineRunner } from "../../../shell/repl/line_runner.ts";
import { fakeContext } from "../fakes.ts";

Deno.test("watch marks expired keys only with --reports-expiry, in each format", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const { index } = await clerk.keys();
  await clerk.put("k", "v");
  await clerk.delete("k");
  await clerk.put("k", "v", { ttlMs: 1 });
  const deletions = async (flags: string, isTerminal = false): Promise<string[]> => {
    const { context, output } = fakeContext({ isTerminal, clerk });
    await new LineRunner(context).run(`watch k --from ${index + 1} --limit 4 ${flags}`);
    return output.results.filter((_, at) => at % 2 === 1).map((line) => line.replace(/\d+/, "N"));
  };
  const json = '{"kind":"delete","index":N,"key":"k"';
  assertEquals(await deletions(""), ["delete\tk", "delete\tk"]);
  assertEquals(await deletions("--json"), [`${json}}`, `${json}}`]);
  assertEquals(await deletions("--reports-expiry"), ["delete\tk", "delete\tk\texpired"]);
  assertEquals(await deletions("--reports-expiry --json"), [`${json}}`, `${json},"isExpired":true}`]);
  assertEquals(await deletions("--reports-expiry", true), ["N k deleted", "N k expired"]);
});
