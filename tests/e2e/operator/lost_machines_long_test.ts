/**
 * Operator scenarios in which machines are lost or combined incorrectly. In each scenario, no acknowledged write is
 * lost unless the operator explicitly accepts the loss. A wrong flag never damages a node permanently, and the messages
 * say what to do next.
 *
 * @module
 */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { Machines } from "../../support/machines.ts";

Deno.test("if two of three machines are lost, new empty nodes wait until the operator recovers the last copy of the data", async () => {
  await using machines = new Machines("n1", "n2", "n3", "n4", "n5");
  const old = machines.peersFlag(["n1", "n2", "n3"]);
  for (const name of ["n1", "n2", "n3"]) machines.start(name, { flags: old });
  await machines.put("color", "blue", "n1", "n2", "n3");
  await machines.untilVoters("n1", "n2", "n3");
  await machines.kill("n3");
  await machines.lose("n1", "n2");

  const flags = machines.peersFlag(["n3", "n4", "n5"]);
  for (const name of ["n3", "n4", "n5"]) machines.start(name, { flags });
  await machines.untilLogged(
    "n4",
    /n4 waits: cluster balsa \(n1, n2, n3\) has no leader.*balsa disk recover DIR --accept-loss/,
  );
  const stale = await machines.balsa(
    "get",
    "color",
    "--consistency",
    "stale",
    "--timeout",
    "1500ms",
    ...machines.serversFlag("n3", "n4"),
  );
  assertEquals([stale.code, stale.out], [1, ""], "an empty value must not be returned as the result");

  await machines.stop("n3");
  const without = await machines.balsa("disk", "recover", machines.dataDir("n3"));
  assertEquals(without.code, 2);
  assertStringIncludes(without.err, "--accept-loss");
  const recovered = await machines.balsa("disk", "recover", machines.dataDir("n3"), "--accept-loss");
  assertEquals(recovered.code, 0, recovered.err);
  machines.start("n3", { flags });
  assertEquals(await machines.get("color", "n3"), "blue");
  for (const name of ["n4", "n5"]) {
    await machines.balsaOk("member", "add", name, machines.peers[name] ?? "", ...machines.serversFlag("n3"));
  }
  await machines.untilVoters("n3", "n4", "n5");
  await machines.kill("n3");
  assertEquals(await machines.get("color", "n4", "n5"), "blue");
});

Deno.test("a single node restarted with two empty peers keeps its data, and the peers wait until they are added as members", async () => {
  await using machines = new Machines("n1", "n2", "n3");
  // n2 and n3 have the correct flags from the start.
  machines.start("n2");
  machines.start("n3");
  machines.start("n1", { flags: machines.peersFlag(["n1"]) });
  await machines.put("color", "blue", "n1");
  await machines.stop("n1");
  machines.start("n1");
  assertEquals(await machines.get("color", "n1", "n2", "n3"), "blue");
  await machines.put("color", "green", "n1");
  for (const name of ["n2", "n3"]) {
    const command = `balsa member add ${name} ${machines.peers[name]}`;
    await machines.untilLogged(
      name,
      new RegExp(`${name} waits: cluster balsa \\(n1.*\\) does not know ${name}; run: ${command}`),
    );
    await machines.balsaOk(...command.split(" ").slice(1), ...machines.serversFlag("n1"));
  }
  await machines.untilVoters("n1", "n2", "n3");
  await machines.kill("n1");
  assertEquals(await machines.get("color", "n2", "n3"), "green");
});

Deno.test("a node that loses its data directory at every restart rejoins the cluster, and no data is lost", async () => {
  await using machines = new Machines("n1", "n2", "n3");
  for (const name of ["n1", "n2", "n3"]) machines.start(name);
  await machines.put("color", "blue", "n1", "n2", "n3");
  const metaBytes = async (): Promise<number> => (await Deno.stat(`${machines.dataDir("n1")}/meta`)).size;
  const before = await metaBytes();
  for (let restarts = 0; restarts < 5; restarts++) {
    await machines.lose("n3");
    machines.start("n3");
    // Every other time, the node is killed before it can become a member.
    if (restarts % 2 === 0) await machines.untilLogged("n3", /listens on/);
    else await machines.untilVoters("n1", "n2", "n3");
  }
  await machines.untilVoters("n1", "n2", "n3");
  assertEquals(await metaBytes(), before, "the meta file must not grow when other nodes restart");
  await machines.kill("n1");
  assertEquals(await machines.get("color", "n2", "n3"), "blue");
});

Deno.test("a removed node that is restarted waits to be added again, and redirects clients to the members", async () => {
  await using machines = new Machines("n1", "n2", "n3");
  for (const name of ["n1", "n2", "n3"]) machines.start(name);
  await machines.put("color", "blue", "n1", "n2", "n3");
  await machines.untilVoters("n1", "n2", "n3");
  await machines.balsaOk("member", "remove", "n3", ...machines.serversFlag("n1"));
  await machines.stop("n3");
  await machines.put("color", "green", "n1", "n2");
  machines.start("n3");
  await machines.untilLogged("n3", /n3 waits: .*does not know n3; run: balsa member add n3 /);
  // n3 rejects the read and redirects the client to the members.
  const stale = ["--consistency", "stale", "--timeout", "15000ms"];
  assertEquals(await machines.balsaOk("get", "color", ...stale, ...machines.serversFlag("n3")), "green");
  const last = await machines.balsa("member", "remove", "n2", ...machines.serversFlag("n1"));
  assertEquals(last.code, 0, last.err);
  const refused = await machines.balsa("member", "remove", "n1", ...machines.serversFlag("n1"));
  assertEquals(refused.code, 1);
  assertMatch(refused.err, /n1 is the last voter/);
});
