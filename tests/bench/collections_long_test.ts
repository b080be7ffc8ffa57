/** Tests that the part "collections" runs. Of its results, only the round trips do not depend on the machine. */
import { assertEquals } from "@std/assert";
import { rootPath } from "../../tools/targets.ts";
import { Subprocess } from "../support/subprocess.ts";

Deno.test("bench: the part on collections counts round trips, and builds three stores", async () => {
  const command = [Deno.execPath(), "task", "-q", "bench", "--only=collections", "--keys=100", "--seconds=0.1"];
  await using bench = new Subprocess(command, { cwd: rootPath });
  assertEquals(await bench.exit(600_000), 0, bench.printed);
  const rows = [...bench.output.matchAll(/^([a-z].*?) {2,}1 +(\d) /gm)].map(([, call, trips]) => [call, Number(trips)]);
  const expected = {
    "get": 1,
    "unique lookup": 1,
    "page of 20": 1,
    "count of a team": 1,
    "update": 2,
    "insert": 1,
    "delete": 1,
  };
  assertEquals(Object.fromEntries(rows), expected);
  assertEquals(bench.output.match(/^.*?(?= {2,}1 +- +\d)/gm), [
    "unique lookup at a follower",
    "records of a bulk load",
    "records of a build",
  ]);
  assertEquals(bench.output.match(/^[\d,]+/gm), ["4,000", "20,000", "100,000"]);
});
