/** What the `shards` commands say about a shard whose time is ahead of its group's. */
import { assertEquals, assertMatch } from "@std/assert";
import { stub } from "@std/testing/mock";
import { KvServer, realPlatform, ShardClerk, ShardServer } from "../../../mod.ts";
import { forgetWarnings } from "../../../raft/common/arguments.ts";
import { runProgram } from "../../../shell/program.ts";
import { slow } from "../../support/slow.ts";
import { RecordedOutput } from "../fakes.ts";

slow.test("shards status: reports a stalled shard, and fails only with --check, until the shard is back", async () => {
  await using stack = new AsyncDisposableStack();
  const directory = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
  const printed: string[] = [];
  forgetWarnings();
  stack.use(stub(console, "warn", (line: string) => void printed.push(line)));
  const start = { id: "n1", listen: "127.0.0.1:0", peers: { n1: "127.0.0.1:0" }, onEvent() {} };
  const controller = await KvServer.start({ ...start, clusterName: "shard-controller", dataDir: `${directory}/c` });
  const controllers = [stack.use(controller).address];
  const startGroup = async (group: number, aheadMs: number): Promise<string> => {
    const platform = { ...realPlatform, clock: { ...realPlatform.clock, wallMs: () => Date.now() + aheadMs } };
    const dataDir = `${directory}/${group}`;
    return stack.use(await ShardServer.start({ ...start, group, controllers, platform, dataDir })).address;
  };
  const shards = async (words: string): Promise<{ code: number; result: string; notes: string }> => {
    const output = new RecordedOutput();
    const code = await runProgram(["shards", ...words.split(" "), "--servers", controller.address], output);
    return { code, result: output.results.join("\n"), notes: output.notes.join("\n") };
  };

  await shards(`join 1 ${await startGroup(1, 3 * 3_600_000)} --shards 2`);
  await stack.use(new ShardClerk(controllers)).put("k", "v");
  assertEquals((await shards(`join 2 ${await startGroup(2, 0)}`)).code, 0);
  const stall = /In group 2, the locks, leases and TTLs of shard 1 will stand still for 3\.0 hours/;
  assertMatch(printed.join(), stall);

  const [plain, checked] = [await shards("status"), await shards("status --check --json")];
  assertEquals([plain.code, checked.code], [0, 1]);
  for (const { notes } of [plain, checked]) assertMatch(notes, stall);
  const [{ group, shards: stalled, remainingMs }] = JSON.parse(checked.result).stalls;
  assertEquals([group, stalled, Math.round(remainingMs / 3_600_000)], [2, [1], 3]);

  await shards("move 1 1");
  const { code, notes } = await shards("status --check");
  assertEquals([code, notes], [0, ""]);
});
