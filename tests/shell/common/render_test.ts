import { assertEquals, assertStringIncludes } from "@std/assert";
import {
  cut,
  findLeader,
  palette,
  renderBytes,
  renderDuration,
  renderForTerminal,
  renderStatus,
  renderTable,
  wrap,
} from "../../../shell/common/render.ts";
import type { ReachableServer } from "../../../shell/common/render.ts";
import { someLeader, someReports } from "../fakes.ts";

const plain = palette(false);
const follower: ReachableServer = {
  ...someLeader,
  address: "127.0.0.1:7003",
  id: "n3",
  version: 4,
  role: "follower",
  leader: null,
  commitIndex: 1234,
  lastApplied: 1234,
  logBytes: 10,
  snapshotIndex: 0,
};

Deno.test("renderStatus lays out one line for each server", () => {
  assertEquals(
    renderStatus(
      [...someReports, { ...follower, peers: [{ id: "n2", address: "127.0.0.1:7002", connected: false }] }],
      plain,
    ).split("\n"),
    [
      "address         node  version    role      term  leader  commitIndex  lastApplied      log  snapshot   store  fsync p50/p99/max ms",
      "127.0.0.1:7001  n1    3          leader       3  n1               12           11  4.0 KiB        @7  25.0 %        0.10/0.50/3.00",
      "127.0.0.1:7003  n3    4, uses 3  follower     3  none           1234         1234     10 B      none  25.0 %        0.10/0.50/3.00",
      "127.0.0.1:7002  n2               unreachable  connection refused",
    ],
  );
});

Deno.test("renderStatus reports when there is no leader", () => {
  assertEquals(
    renderStatus([follower], plain).split("\n").at(-1),
    "No leader: a majority of the nodes must be up and connected before the cluster can answer. " +
      "If their disks are lost, see docs/recovery.md.",
  );
});

Deno.test("renderStatus reports when no server answers", () => {
  assertEquals(renderStatus(someReports.slice(1), plain).split("\n"), [
    "127.0.0.1:7002  unreachable  connection refused",
    "No server answers; is the cluster running?",
  ]);
});

Deno.test("renderStatus does not ask whether the cluster is running if a server has refused the client", () => {
  const report = {
    kind: "down",
    address: "127.0.0.1:7001",
    reason: "it refuses: too many connections",
    isRefused: true,
  } as const;
  assertEquals(renderStatus([report], plain).split("\n").at(-1), "A server is running, but refuses this client.");
});

Deno.test("renderStatus shows a failed node's state instead of its last role", () => {
  const lines = renderStatus([{ ...someLeader, state: "failed" }], plain).split("\n");
  assertStringIncludes(lines[1] ?? "", "failed");
  assertEquals(lines.length, 3);
});

Deno.test("renderStatus reports the problems of a reachable server", () => {
  const lines = renderStatus([{ ...someLeader, isDiskFull: true }, { ...follower, state: "diverged" }], plain).split(
    "\n",
  );
  assertEquals(lines.slice(3), [
    "n1 has a full disk: it accepts no writes until space is freed.",
    "n3 serves no requests because it has diverged, or may have diverged, from the other replicas. See its log for details.",
  ]);
});

Deno.test("renderStatus shows what a node is waiting for if it is not in a cluster yet", () => {
  const waiting: ReachableServer = {
    ...follower,
    id: "n4",
    state: "waiting",
    waiting: "n4 waits: run: balsa member add n4",
  };
  const lines = renderStatus([waiting], plain).split("\n");
  assertStringIncludes(lines[1] ?? "", "n4    4        waiting");
  assertEquals(lines.slice(2), ["n4 waits: run: balsa member add n4"]);
});

Deno.test("renderStatus does not report a missing leader if a follower knows a leader", () => {
  assertEquals(renderStatus([{ ...follower, leader: "n1" }], plain).split("\n").length, 2);
});

Deno.test("findLeader picks the leader with the highest term", () => {
  const deposed: ReachableServer = { ...follower, id: "old", role: "leader", term: 2 };
  const present: ReachableServer = { ...follower, id: "new", role: "leader", term: 5 };
  assertEquals(findLeader([deposed, present])?.id, "new");
  assertEquals(findLeader([present, deposed])?.id, "new");
  assertEquals(findLeader([follower]), null);
});

Deno.test("renderTable aligns colored cells by their visible width", () => {
  const colored = palette(true);
  const lines = renderTable(["a", "b"], [[colored.bad("xy"), "1"], ["x", "2"]], plain).split("\n");
  assertEquals(lines, ["a   b", "\x1b[31mxy\x1b[39m  1", "x   2"]);
});

Deno.test("renderBytes and renderDuration choose the unit", () => {
  assertEquals([0, 1023, 1024, 1536, 3 * 1024 ** 2, 5 * 1024 ** 3].map(renderBytes), [
    "0 B",
    "1023 B",
    "1.0 KiB",
    "1.5 KiB",
    "3.0 MiB",
    "5.0 GiB",
  ]);
  assertEquals([0.4234, 9.876, 12.34, 999.9, 1500].map(renderDuration), [
    "0.42 ms",
    "9.88 ms",
    "12.3 ms",
    "999.9 ms",
    "1.50 s",
  ]);
});

Deno.test("renderForTerminal escapes control characters", () => {
  assertEquals(renderForTerminal("a\tb\nc\x1b[2Jd\re\x9b"), "a\tb\nc\\x1b[2Jd\\x0de\\x9b");
  assertEquals(renderForTerminal("grün 👍"), "grün 👍");
});

Deno.test("renderForTerminal escapes what would reverse the following columns, but not right-to-left text", () => {
  assertEquals(renderForTerminal("a\u202eb\u2067c"), "a\\u202eb\\u2067c");
  assertEquals(renderForTerminal("שלום\u200f!"), "שלום\u200f!");
});

Deno.test("a palette without colors leaves text unchanged", () => {
  assertEquals(plain.bad("x"), "x");
  assertEquals(palette(true).good("x"), "\x1b[32mx\x1b[39m");
});

Deno.test("renderTable aligns wide characters and combining marks by their width on a terminal", () => {
  const rows = [["颜色", "1", "蓝"], ["cafe\u0301", "20", "x"], ["colour", "3", "red"]];
  assertEquals(renderTable(["key", ">version", "value"], rows, plain).split("\n"), [
    "key     version  value",
    "颜色          1  蓝",
    "cafe\u0301         20  x",
    "colour        3  red",
  ]);
});

Deno.test("cut and wrap count terminal columns", () => {
  assertEquals([6, 5, 4, Infinity].map((columns) => cut("一二三", columns)), ["一二三", "一二…", "一…", "一二三"]);
  assertEquals(cut("😀".repeat(1_000_000), 4), "😀…");
  assertEquals(wrap("一二 三 四", 7), ["一二 三", "四"]);
});

Deno.test("status: a replicate() program has a column, and its problems are listed", () => {
  const program = {
    version: 2,
    stateVersion: 2,
    scheduled: 5,
    retrying: 1,
    failed: 2,
    migratingTo: 3,
    entries: 8000,
    maxEntries: 10_000,
    problem: "",
  };
  const outdated = { ...program, version: 1, problem: "it is old\x1b" };
  assertEquals(renderStatus([someLeader], plain).includes("program"), false);
  const text = renderStatus([{ ...someLeader, program }, { ...follower, program: outdated }], plain);
  for (const part of ["program", "1, state 2", "n3: it cannot lead: it is old\\x1b.", "1 of 5 timers and effects"]) {
    assertStringIncludes(text, part);
  }
  for (const part of ["2 jobs failed", "the migration to version 3 has not ended"]) assertStringIncludes(text, part);
  assertStringIncludes(text, "the state has 8000 of at most 10000 entries");
  const smaller = renderStatus([{ ...someLeader, program: { ...program, entries: 7999 } }], plain);
  assertEquals([smaller.includes("7999"), smaller.includes("at most")], [true, false]);
  assertStringIncludes(
    renderStatus([{ ...someLeader, program: outdated }], plain),
    "is the leader, but cannot run commands",
  );
});
