/**
 * Tests, with real processes, what happens when a client's addresses belong to nodes of two different clusters. This
 * can happen after a recovery, a restore or a lost disk.
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { Machines } from "../../support/machines.ts";
import { until } from "../../support/until.ts";

const names = ["n1", "n2", "n3"];

/** Reads a key with several new clients, each of which has the addresses of all nodes. Returns the distinct values. */
async function readByMany(machines: Machines): Promise<string[]> {
  const values: string[] = [];
  for (let client = 0; client < 6; client++) values.push(await machines.get("color", ...names));
  return [...new Set(values)];
}

Deno.test("two clusters: after a recovery, the old nodes stop serving, even while the new cluster is down", async () => {
  await using machines = new Machines(...names);
  for (const name of names) machines.start(name);
  await machines.put("color", "blue", ...names);
  await machines.untilVoters(...names);
  await machines.stop(...names);
  await machines.balsaOk("disk", "recover", machines.dataDir("n3"), "--accept-loss");
  machines.start("n3");
  await using clerk = machines.client(...names);
  await clerk.put("color", "green");

  for (const name of ["n1", "n2"]) machines.start(name);
  for (const name of ["n1", "n2"]) {
    await machines.untilLogged(name, /error \S+ twoClusters: .*n3 at \S+ is in the new cluster, \w+/);
  }
  assertEquals([await readByMany(machines), await clerk.get("color")], [["green"], "green"]);
  const check = await machines.balsa("status", "--check", ...machines.serversFlag(...names));
  assertEquals(check.code, 1);
  assertStringIncludes(check.out, "These nodes are in 2 clusters: ");

  await machines.kill(...names);
  for (const name of ["n1", "n2"]) machines.start(name);
  await machines.untilLogged(
    "n1",
    /waiting: n1 waits: its cluster, \w+, was succeeded by cluster \w+, whose nodes do not answer/,
  );
  const failed = await machines.balsa("get", "color", "--timeout", "2000ms", ...machines.serversFlag(...names));
  assertEquals([failed.code, failed.out], [1, ""]);
  machines.start("n3");
  assertEquals(await clerk.get("color"), "green");

  // The operator decides to return to the old cluster.
  await machines.stop(...names);
  for (const name of ["n1", "n2"]) {
    await machines.balsaOk("disk", "adopt", machines.dataDir(name));
    machines.start(name);
  }
  assertEquals(await machines.get("color", "n1", "n2"), "blue");
});

Deno.test("two clusters: a node recovered by mistake waits while the original cluster is alive, and if two nodes are recovered, only one of them leads", async () => {
  await using machines = new Machines(...names);
  for (const name of names) machines.start(name);
  await machines.put("color", "blue", ...names);
  await machines.untilVoters(...names);
  await machines.stop("n3");
  await machines.balsaOk("disk", "recover", machines.dataDir("n3"), "--accept-loss");
  machines.start("n3");
  await machines.untilLogged("n3", /n3 waits: its data comes from cluster \w+, which is still running/);
  await machines.put("color", "green", "n1", "n2");
  assertEquals(await readByMany(machines), ["green"]);

  await machines.stop(...names);
  for (const name of ["n1", "n2"]) {
    await machines.balsaOk("disk", "recover", machines.dataDir(name), "--accept-loss");
    machines.start(name);
  }
  await until(
    "one of the two nodes to lead",
    () => ["n1", "n2"].some((name) => machines.log(name).includes("leads term")),
    { timeoutMs: 20_000 },
  );
  const waiting = machines.log("n1").includes("leads term") ? "n2" : "n1";
  await machines.untilLogged(
    waiting,
    /waits: cluster \w+ was recovered or restored from the same cluster as \w+, and takes precedence/,
  );
  assert(!machines.log(waiting).includes("leads term"));
});

Deno.test("two clusters: a cluster restored from a backup can serve at other addresses while the original cluster keeps running", async () => {
  await using machines = new Machines("n1", "t1");
  const flags = (name: string): string[] => ["--peers", `n1=${machines.peers[name]}`];
  machines.start("n1", { flags: flags("n1") });
  await machines.put("color", "blue", "n1");
  const file = `${machines.directory}/backup`;
  await machines.balsaOk("snapshot", "save", file, ...machines.serversFlag("n1"));
  await machines.balsaOk("snapshot", "restore", file, ...flags("t1"), "--id", "n1", "--data", machines.dataDir("test"));
  machines.start("n1", { flags: flags("t1"), listen: machines.peers["t1"] ?? "", data: "test" }, "t1");
  await machines.put("color", "red", "t1");
  assertEquals([await machines.get("color", "n1"), await machines.get("color", "t1")], ["blue", "red"]);
});

Deno.test("two clusters: if the first node of a cluster loses its disk and restarts with its single-node flags, it does not bootstrap a second cluster", async () => {
  await using machines = new Machines(...names);
  const alone = { flags: machines.peersFlag(["n1"]) };
  machines.start("n1", alone);
  await machines.untilLogged("n1", /warn n1 founded: n1 is a new, empty cluster/);
  await machines.put("color", "blue", "n1");
  for (const name of ["n2", "n3"]) {
    machines.start(name, { flags: ["--join", machines.peers["n1"] ?? ""] });
    await machines.untilLogged(name, /listening/);
    await machines.balsaOk("member", "add", name, machines.peers[name] ?? "", ...machines.serversFlag("n1"));
  }
  await machines.lose("n1");
  await until("another leader", () => ["n2", "n3"].some((name) => machines.log(name).includes("leads term")), {
    timeoutMs: 20_000,
  });
  machines.start("n1", alone);
  await machines.untilLogged("n1", /start it with: --join \S+/);
  const contact = /--join (\S+)/.exec(machines.log("n1"))?.[1] ?? "";
  assertMatch(contact, /^127\.0\.0\.1:\d+$/);
  await machines.stop("n1");
  machines.start("n1", { flags: ["--join", contact] });
  await machines.untilVoters(...names);
  assertEquals(await machines.get("color", "n1"), "blue");
});
