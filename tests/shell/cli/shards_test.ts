/** Tests the output of `shards status` and `shards give-up`. */
import { assertEquals, assertMatch } from "@std/assert";
import type { GroupReport, GroupStatus, ShardConfiguration, ShardStatus } from "../../../kv/mod.ts";
import { backupGroup } from "../../../kv/internal.ts";
import { previewText } from "../../../shell/cli/shards_changes.ts";
import { lossText, palette, renderShards } from "../../../shell/common/render.ts";

const known = (servers: readonly string[]) => ({ servers, clusterId: "", givenUpAt: 0 });

const configuration: ShardConfiguration = {
  number: 7,
  store: "",
  shards: [1, 1, 2],
  groups: { 1: ["a:1", "b:1"], 2: ["c:1"] },
  known: { 1: known(["a:1", "b:1"]), 2: known(["c:1"]) },
  tokens: [],
  abandoned: null,
};

function status(group: number, part: Partial<GroupStatus>): GroupStatus {
  const base = {
    group,
    id: `g${group}`,
    clusterId: "",
    store: "",
    role: "leader",
    isServing: true,
    problem: "",
    number: 7,
  };
  return { ...base, obligations: 0, logBytes: 0, snapshotBytes: 0, shards: [], ...part };
}

function row(shard: number, state: string, keys: number, bytes: number, peer = 0): ShardStatus {
  return { shard, state, keys, bytes, peer, frozenAt: peer === 0 ? 0 : 7 };
}

function report(group: number, servers: readonly (GroupStatus | null)[]): GroupReport {
  return { group, servers, latest: servers.find((server) => server !== null) ?? null };
}

function render(reports: readonly GroupReport[], withEach = false): string[] {
  return renderShards(configuration, reports, palette(false), withEach).split("\n");
}

Deno.test("shards status: shows groups, sizes, shard owners and the progress of a transfer", () => {
  const from = status(1, { shards: [row(0, "serving", 3, 2048), row(1, "serving", 0, 0), row(2, "lost", 9, 4096, 2)] });
  const to = status(2, { shards: [row(2, "gaining", 0, 1024, 1)] });
  assertEquals(render([report(1, [from, null]), report(2, [to])], true), [
    "configuration 7, 3 shards, 2 groups",
    "group  servers  leader  configuration  shards  keys    bytes  coming  leaving",
    "    1  1 of 2   g1                  7       2     3  2.0 KiB       0        1",
    "    2  1 of 1   g2                  7       1     0      0 B       1        0",
    "shard  group  state              data at  keys    bytes",
    "    0      1  served                   1     3  2.0 KiB",
    "    1      1  served                   1     0      0 B",
    "    2      2  waits for group 1        1     9  4.0 KiB",
    "group 2 waits for shard 2 of group 1, 1.0 KiB of about 4.0 KiB received",
  ]);
});

Deno.test("shards status: shows an unreachable group, the groups that wait for it, and advice", () => {
  const waiting = status(2, { number: 6, shards: [row(1, "gaining", 0, 0, 1), row(2, "gaining", 0, 0, 1)] });
  assertEquals(render([report(1, [null, null]), report(2, [waiting])]).slice(2), [
    "    1  0 of 2                               2",
    "    2  1 of 1   g2                  6       1     0    0 B       2        0",
    "group 1: none of its servers answers",
    "group 2: it is at configuration 6, not 7",
    "group 2 waits for 2 shards (1, 2) of group 1: none of its servers answers",
    "start group 1's servers on their data directories; if the directories are permanently lost: balsa shards give-up 1",
  ]);
});

Deno.test("shards status: if groups wait for an interrupted restore, the advice is to resume it", () => {
  const waiting = status(2, { shards: [row(1, "gaining", 0, 0, backupGroup)] });
  assertEquals(
    render([report(2, [waiting]), report(backupGroup, [null])]).at(-1),
    "the restore does not answer; run balsa shards snapshot restore with a --listen or --advertise that the groups can reach",
  );
});

Deno.test("shards status: after the last group has left, it warns that no key can be read and shows where the data is", () => {
  const abandoned = { ...configuration, shards: [0, 0, 0], groups: {}, abandoned: [2, 2, 2] };
  const kept = status(2, { shards: [0, 1, 2].map((shard) => row(shard, "lost", 1, 10)) });
  assertEquals(renderShards(abandoned, [report(2, [kept])], palette(false), false).split("\n").slice(3), [
    "no group owns the shards, so no key can be read. Only group 2 has their data: keep its servers, and let a group join",
  ]);
});

Deno.test("shards status: reports a group that has a newer configuration than the controller", () => {
  const newer = status(1, { number: 9 });
  assertEquals(
    render([report(1, [newer]), report(2, [status(2, {})])]).at(-1),
    [
      "group 1: it is at configuration 9, but the controller is only at 7",
    ].join(),
  );
});

Deno.test("shards give-up: reports each shard's loss as total, partial or uncertain", () => {
  const loss = (shard: number, from: number | null, isUncertain = false) => ({ shard, from, isUncertain });
  assertEquals(lossText(3, [loss(1, null), loss(2, null), loss(4, 2), loss(5, null), loss(9, 1, true)]).split("\n"), [
    "shards 1-2, 5: all data is LOST with group 3",
    "shard 4: restored from the older copy in group 2; later writes in group 3 are LOST",
    "shard 9: loss unknown; group 1 may still have the data, but does not answer",
  ]);
  assertEquals(lossText(3, []), "Nothing is lost: group 3 does not hold the only copy of any shard");
});

Deno.test("shards give-up: the preview tells a living group from a lost one, and from a broken network", () => {
  const preview = (first: GroupStatus | null, second: GroupStatus | null): string =>
    previewText(1, configuration, [report(1, [first, null]), report(2, [second])], "LOST");
  assertMatch(preview(status(1, {}), null), /^Cannot give up group 1: it has a leader.*balsa shards leave 1$/);
  assertMatch(preview(null, status(2, {})), /^If a majority.*\nLOST\n.*--accept-loss$/);
  assertMatch(preview(null, null), /^Group 1 may be healthy: .*this machine's network.*\nLOST\n.*--accept-loss$/);
});
