/** Follows the advice for a directory that 0.9.0 has corrupted, with an encoder that stops early as Node's does. */
import { assertEquals, assertMatch, assertRejects } from "@std/assert";
import { stub } from "@std/testing/mock";
import { KvServer } from "../../mod.ts";
import { run, StoppedStore } from "../shell/cli/stopped_store.ts";
import type { Bundle } from "./bundle.ts";
import { needingHistory, sourcesOf } from "./history.ts";

const review = "Заказ доставлен вовремя, всем рекомендую ".repeat(8).trim();
const orders = 33_000;

async function corrupt({ root, dataDir }: StoppedStore, formerValue: string | null): Promise<void> {
  const release: Bundle = await import(`${sourcesOf("0.9.0", root)}/mod.ts`);
  const encodeInto = TextEncoder.prototype.encodeInto.bind(new TextEncoder());
  const { length } = new TextEncoder().encode(review);
  using _early = stub(TextEncoder.prototype, "encodeInto", (text, target) => {
    return encodeInto(text === review && target.length === length ? text.slice(0, -1) : text, target);
  });
  await using server = await release.KvServer.start({ dataDir, listen: "none", maxRaftState: 1e6, onEvent() {} });
  await using clerk = server.clerk({ timeoutMs: 60_000 });
  for (let first = 0; first < orders; first += 500) {
    await Promise.all(Array.from({ length: 500 }, (_, at) => clerk.put(`order/${first + at}`, "shipped")));
  }
  if (formerValue !== null) await clerk.put("review", formerValue);
  await clerk.put("review", review);
  for (let round = 0; round < 30; round++) await clerk.put("upload", "x".repeat(1e6));
}

const history = needingHistory("0.9.0");

for (const [name, formerValue, end] of [["NULs", null, "\0\0"], ["invalid UTF-8", `+${review}`, "??"]] as const) {
  history.test(`releases: the commands that the error names recover a store in which 0.9.0 left ${name}`, async () => {
    using store = new StoppedStore();
    const start = () => KvServer.start({ dataDir: store.dataDir, listen: "none", onEvent() {} });
    const commandsIn = (text: string) => [...text.matchAll(/`balsa ([^`]+)`/g)].map(([, line]) => line!.split(" "));
    const verdict = /WRONG: the value of "review"\n.*\nAll other values are verified/;
    await corrupt(store, formerValue);

    const verified = await run(["disk", "verify", store.dataDir]);
    assertEquals(verified.code, 1);
    assertMatch((await run(commandsIn(verified.results)[0]!)).notes, verdict);

    const [exportWords, recoverWords] = commandsIn((await assertRejects(start, Error)).message);
    const exported = await run(exportWords!);
    assertMatch(exported.notes, verdict);
    assertEquals([exported.code, exported.results.split("\n").length], [1, orders + 2]);
    const recovered = await run(recoverWords!);
    assertMatch(recovered.results, verdict);
    assertEquals([recovered.code, (await run(["disk", "verify", store.dataDir])).code], [0, 0]);

    await using server = await start();
    await using clerk = server.clerk();
    const entries = await Array.fromAsync(clerk.snapshot());
    assertEquals(entries.filter(({ value }) => value === "shipped").length, orders);
    assertEquals(await clerk.get("review"), review.slice(0, -1) + end);
  });
}
