/**
 * Tests the `member` and `leader` commands. Their output is tested with a fake client, and their effect is tested on
 * real nodes.
 */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { KvServer } from "../../../kv/mod.ts";
import { LineRunner } from "../../../shell/repl/line_runner.ts";
import { choosePorts } from "../../../shell/process/local_cluster.ts";
import { runProgram } from "../../../shell/program.ts";
import { until } from "../../support/until.ts";
import { fakeContext, RecordedOutput, someLeader } from "../fakes.ts";
import { slow } from "../../support/slow.ts";

Deno.test("members: list prints names, addresses, roles, liveness and log positions, as a table or JSON", async () => {
  const { context, output } = fakeContext();
  const runner = new LineRunner(context);
  assertEquals(await runner.run("member list"), 0);
  assertEquals(output.results[0]?.split("\n"), [
    "name  address         role    answers  last entry",
    "n1    127.0.0.1:7001  leader  yes              12",
    "n2    127.0.0.1:7002  voter   no                7",
  ]);
  assertEquals(await runner.run("member list --json"), 0);
  assertEquals(JSON.parse(output.results[1] ?? "").members[1].name, "n2");
});

Deno.test("members: a non-voter is added with a flag, and promoted by name", async () => {
  const { context, members } = fakeContext();
  const runner = new LineRunner(context);
  assertEquals(await runner.run("member add r1 a:4 --non-voter"), 0);
  assertEquals(await runner.run("member promote r1"), 0);
  assertEquals(members.asked, ["add r1 a:4 as a non-voter", "promote r1"]);
});

Deno.test("members: changes report progress on standard error, and have no timeout", async () => {
  const { context, output, members } = fakeContext();
  const runner = new LineRunner(context);
  for (const line of ["member add n4 a:4", "member move n4 b:4", "member remove n4", "leader transfer n2"]) {
    assertEquals(await runner.run(line), 0, line);
  }
  const asked = ["add n4 a:4", "move n4 b:4", "remove n4", "lead n2"];
  assertEquals(members.asked, asked);
  assertEquals(output.notes, asked.map((what) => `${what}: done`));
  assertEquals(output.results, ["n1 at 127.0.0.1:7001"], "the leader after the transfer");
  assertEquals(await runner.run("leader transfer"), 0);
  assertEquals(members.asked.at(-1), "lead any");
  assertEquals(members.options.map(({ timeoutMs }) => timeoutMs), [
    Infinity,
    Infinity,
    Infinity,
    Infinity,
    5_000,
    Infinity,
    5_000,
  ]);
});

Deno.test("members: add and move give a starting node the 30 s that the help promises", async () => {
  const { context, output, members } = fakeContext();
  const runner = new LineRunner(context);
  for (const line of ["member add n4 a:4", "member move n4 b:4", "help member add"]) await runner.run(line);
  assertEquals(members.options.map(({ startTimeoutMs }) => startTimeoutMs), [30_000, 30_000]);
  assertStringIncludes(output.results.join("\n"), "has 30 s to open its port");
});

Deno.test("members: Ctrl-C stops waiting for a change, and reports that the change may still take effect", async () => {
  const { context, output } = fakeContext();
  const interrupt = new AbortController();
  context.signal = interrupt.signal;
  const running = new LineRunner(context).run("member remove stuck");
  interrupt.abort();
  assertEquals(await running, 3);
  assertEquals(output.notes.at(-1), "Interrupted; the change may still be made; see: member list");
});

async function balsa(...words: string[]): Promise<{ exitCode: number; results: string; notes: string }> {
  const output = new RecordedOutput();
  const exitCode = await runProgram(words, output);
  return { exitCode, results: output.results.join("\n"), notes: output.notes.join("\n") };
}

slow.test("members: add, move and remove work on real nodes; invalid changes have no effect", async () => {
  const dir = await Deno.makeTempDir({ prefix: "balsa-members-" });
  const addresses = choosePorts(0, 4).map((port) => `127.0.0.1:${port}`);
  const [n1 = "", n2 = "", moved = "", nowhere = ""] = addresses;
  const start = (id: string, listen: string, data = id): Promise<KvServer> =>
    KvServer.start({ id, listen, dataDir: `${dir}/${data}`, ...(id === "n1" ? { peers: { n1 } } : { join: [n1] }) });
  const servers = ["--servers", n1];
  const table = async (): Promise<string[]> =>
    (await balsa("member", "list", ...servers)).results.split("\n").slice(1).map((row) =>
      row.split(/ +/).slice(0, 4).join(" ")
    );
  try {
    await using _first = await start("n1", n1);
    await using second = await start("n2", n2);
    await until("n2 to report that it must be added", () => second.status().waiting.includes("member add"));
    const status = await balsa("status", "--servers", n2);
    assertStringIncludes(
      status.results,
      `n2 waits: cluster balsa (n1) does not know n2; run: balsa member add n2 ${n2} --servers ${n1} (in a program: MembersClient.add)`,
    );

    const added = await balsa("member", ...servers, "add", "n2", n2);
    assertEquals([added.exitCode, added.results], [0, ""]);
    assertEquals(added.notes.split("\n").at(-1), "n2 votes: 2 voters, of which 2 must agree");
    assertEquals(await table(), [`n1 ${n1} leader yes`, `n2 ${n2} voter yes`]);

    const refused: readonly (readonly [words: string[], reason: string])[] = [
      [["member", "add", "n2", n2], `Cannot add n2: n2 is already a member, at ${n2}`],
      [
        ["member", "add", "n2", nowhere],
        `n2 is already a member, at ${n2}; to move it: balsa member move n2 ${nowhere}`,
      ],
      [["member", "add", "n3", n2], `Cannot add n3: ${n2} is the address of member n2`],
      [["member", "add", "n3", nowhere, "--timeout", "1s"], `no node answers at ${nowhere}`],
      [["member", "move", "n2", n1], `Cannot move n2: ${n1} is the address of member n1`],
      [["member", "move", "n3", nowhere], "the cluster has no member n3; its members are n1, n2"],
      [["member", "remove", "n3"], "the cluster has no member n3; its members are n1, n2"],
      [["leader", "transfer", "n3"], "n3 is not a voter; the voters are n1, n2"],
      [["member", "list", "--cluster", "other", "--timeout", "50ms"], `this is cluster "balsa", not "other"`],
    ];
    for (const [words, reason] of refused) {
      const { exitCode, results, notes } = await balsa(...words, ...servers);
      assertEquals([exitCode, results], [1, ""], words.join(" "));
      assertStringIncludes(notes, reason);
    }
    assertEquals(await table(), [`n1 ${n1} leader yes`, `n2 ${n2} voter yes`]);

    const led = await balsa("leader", "transfer", "n2", ...servers);
    // A transfer that takes more than a second prints what it is waiting for.
    assertEquals([led.exitCode, led.results, led.notes.replace(/^Waiting: .*\n?/gm, "")], [0, `n2 at ${n2}`, ""]);
    assertEquals((await balsa("leader", ...servers)).results, `n2 at ${n2}`);
    await using _elsewhere = await start("n2", moved, "empty");
    assertMatch(
      (await balsa("member", "move", "n2", moved, ...servers)).notes,
      /n2 votes: 2 voters, of which 2 must agree$/,
    );
    assertEquals((await table())[1]?.startsWith(`n2 ${moved} `), true);

    const removed = await balsa("member", "remove", "n2", ...servers);
    assertEquals(removed, { exitCode: 0, results: "", notes: "n2 has left: 1 voter decides alone" });
    const last = await balsa("member", "remove", "n1", ...servers);
    assertEquals([last.exitCode, last.notes], [1, "balsa: Cannot remove n1: n1 is the last voter"]);
  } finally {
    await Deno.remove(dir, { recursive: true });
  }
});

Deno.test("status --check: fails for a node that is not ready, and for a member that answers but does not advance", async () => {
  const { context, output, members } = fakeContext();
  const runner = new LineRunner(context);
  const list = await members.list();
  let matchIndex = 7;
  members.list = () =>
    Promise.resolve({
      ...list,
      members: list.members.map((member) => member.isLeader ? member : { ...member, isHeard: true, matchIndex }),
    });
  Object.assign(context, { timeoutMs: 50 });
  assertEquals(await runner.run("status --check"), 1);
  assertStringIncludes(output.notes.at(-1) ?? "", "n2 at 127.0.0.1:7002 did not store entry 12 in time");
  matchIndex = 12;
  assertEquals(await runner.run("status --check"), 0);
  Object.assign(context, { askServers: () => Promise.resolve([{ ...someLeader, notReady: "the disk hangs" }]) });
  assertEquals(await runner.run("status --check"), 1);
  assertStringIncludes(output.notes.at(-1) ?? "", "n1 is not ready: the disk hangs.");
});

Deno.test("status --check: fails for a degraded store, also if only a follower of a shard group is named", async () => {
  const degraded = { ...someLeader, clusterName: "shard-group-2", degraded: "group 2 waits for shard 0 of group 1" };
  const follower = { ...someLeader, clusterName: "shard-group-2", id: "n2", role: "follower" };
  for (const named of [degraded, follower]) {
    const { context, output, members } = fakeContext({ reports: [named] });
    const list = await members.list();
    members.list = () => Promise.resolve({ ...list, members: list.members.filter(({ isLeader }) => isLeader) });
    Object.assign(context, { askLeader: () => Promise.resolve(degraded) });
    assertEquals(await new LineRunner(context).run("status --check"), 1);
    assertStringIncludes(output.notes.at(-1) ?? "", "n1: group 2 waits for shard 0 of group 1.");
  }
});

Deno.test("members: on a terminal, a transfer says who leads now", async () => {
  const { context, output } = fakeContext({ isTerminal: true });
  await new LineRunner(context).run("leader transfer n1");
  assertEquals(output.results.at(-1), "n1 at 127.0.0.1:7001 leads now");
});

Deno.test("status --check: checks the leader of a group's cluster, and fails if that is out of reach", async () => {
  const leader = { ...someLeader, clusterName: "shard-group-2" };
  const check = async (found: object | null = null) => {
    const { context, output, members } = fakeContext({ reports: [{ ...leader, id: "n2", role: "follower" }] });
    const list = await members.list();
    members.list = () => Promise.resolve({ ...list, members: list.members.filter(({ isLeader }) => isLeader) });
    const askLeader = (clusterId: string) => Promise.resolve(clusterId === list.clusterId ? found : null);
    Object.assign(context, { askLeader });
    return `${await new LineRunner(context).run("status --check")} ${output.notes.join()}`;
  };
  assertEquals(await check(leader), "0 ");
  assertStringIncludes(await check({ ...leader, degraded: "it waits" }), "n1: it waits.");
  assertMatch(await check(), /^1 .*Cannot check the shard transfers: the leader n1 cannot be reached from here/);
});
