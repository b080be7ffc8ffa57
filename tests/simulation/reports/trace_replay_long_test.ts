import { assert, assertEquals } from "@std/assert";
import type { TraceReplay } from "../../../web/common/tape.ts";
import { replaySeed } from "./trace_replay.ts";
import { runSeed } from "../run_seed.ts";

Deno.test("trace replay: a self-contained page shows the end of the run, and recording does not change the run", async () => {
  const directory = await Deno.makeTempDir({ prefix: "balsa-film-" });
  try {
    const options = { chaosMs: 2_000 };
    const { traceHash } = await replaySeed(2, options, `${directory}/film.html`);
    assertEquals((await runSeed(2, options)).traceHash, traceHash);
    const page = await Deno.readTextFile(`${directory}/film.html`);
    assertEquals(page.match(/(?:src|href)="(?!data:)[^"]*"/g), null, "nothing is loaded from elsewhere");
    const [, json = ""] = /<script type="application\/json" id="film">(.*?)<\/script>/s.exec(page) ?? [];
    const { tape, endMs }: TraceReplay = JSON.parse(json);
    assert(tape.flights.some(({ sentMs }) => sentMs > endMs - 1_000), "the replay covers the end of the run");
    const leaders = tape.nodes.filter((name) => tape.frames[name]?.some(({ role }) => role === "leader"));
    assert(leaders.length > 0, "there was a leader");
    const arrived = tape.flights.filter(({ isLost }) => !isLost).length;
    assert(arrived > 0.5 * tape.flights.length, `${arrived} of ${tape.flights.length} messages have arrived`);
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
});
