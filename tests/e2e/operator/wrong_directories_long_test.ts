/**
 * Operator scenarios with wrong data directories and names. See also `lost_machines_long_test.ts`.
 *
 * @module
 */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { Machines } from "../../support/machines.ts";

Deno.test("using the address or data directory of a node with the same name in another cluster damages neither cluster", async () => {
  await using machines = new Machines("n1", "n2", "n3");
  await using others = new Machines("n2");
  others.start("n2");
  await others.put("color", "red", "n2");
  const meta = await Deno.readFile(`${others.dataDir("n2")}/meta`);
  for (const name of ["n1", "n2", "n3"]) machines.start(name);
  await machines.put("color", "blue", "n1", "n2", "n3");
  await machines.untilVoters("n1", "n2", "n3");

  // Restart n1 and n3 with the wrong address for n2, and then with the right address.
  const wrong = machines.peersFlag(["n1", "n2", "n3"], { n2: others.peers.n2 ?? "" });
  for (const name of ["n1", "n3"]) {
    await machines.stop(name);
    machines.start(name, { flags: wrong });
    await machines.untilLogged(name, /listens on/);
  }
  await machines.untilLogged(
    "n1",
    /Cannot send to peer n2.*this is cluster balsa with id .*, and n1.* is in a cluster with id/,
  );
  for (const name of ["n1", "n3"]) {
    await machines.stop(name);
    machines.start(name);
  }
  await machines.untilVoters("n1", "n2", "n3");
  await machines.put("color", "green", "n1", "n2", "n3");
  assertEquals(await others.get("color", "n2"), "red");
  assertEquals(
    await Deno.readFile(`${others.dataDir("n2")}/meta`),
    meta,
    "the misdirected messages must not change the meta file of the other cluster's n2",
  );

  // Start n2 on another node's directory, and then on a directory of the other cluster.
  await machines.stop("n2", "n3");
  machines.start("n2", { data: "n3" });
  const refused = await machines.exited("n2");
  assertEquals(refused.code, 1);
  assertMatch(refused.log, /it belongs to node n3 of cluster balsa/);
  await others.stop("n2");
  machines.start("n2", { data: `../${others.directory.split("/").at(-1)}/n2` });
  await machines.untilLogged("n2", /this is cluster balsa with id|is in a cluster with id/);
  machines.start("n3");
  assertEquals(await machines.get("color", "n1", "n3"), "green");
  await machines.stop("n2");
  machines.start("n2");
  await machines.untilVoters("n1", "n2", "n3");
  others.start("n2");
  assertEquals(await others.get("color", "n2"), "red");
});

Deno.test("nodes refuse to start from directory copies taken at different times, but the cluster can be recovered from the newest copy", async () => {
  await using machines = new Machines("n1", "n2", "n3");
  const names = ["n1", "n2", "n3"];
  for (const name of names) machines.start(name);
  for (const name of names) {
    await machines.put("backups", name, ...names);
    await machines.untilVoters(...names);
    await machines.stop(name);
    await machines.copy(name, `backup of ${name}`);
    machines.start(name);
  }
  await machines.untilVoters(...names);
  await machines.lose(...names);
  for (const name of names) {
    await machines.copy(`backup of ${name}`, name);
    machines.start(name);
    const refused = await machines.exited(name);
    assertEquals(refused.code, 1);
    assertMatch(refused.log, /it is a copy.*balsa disk adopt.*Start n\d with an empty directory/);
  }
  // Recover from the newest backup, and start the other nodes empty.
  await machines.balsaOk("disk", "recover", machines.dataDir("n3"), "--accept-loss");
  for (const name of ["n1", "n2"]) await Deno.remove(machines.dataDir(name), { recursive: true });
  for (const name of names) machines.start(name);
  assertEquals(await machines.get("backups", ...names), "n3");
  for (const name of ["n1", "n2"]) {
    await machines.balsaOk("member", "add", name, machines.peers[name] ?? "", ...machines.serversFlag("n3"));
  }
  await machines.untilVoters(...names);
});

Deno.test("a copy of a running node's directory is rejected, both when a second process uses it and when it later replaces the original directory", async () => {
  await using machines = new Machines("n1", "n2", "n3", "spare");
  const names = ["n1", "n2", "n3"];
  const flags = machines.peersFlag(names);
  for (const name of names) machines.start(name, { flags });
  await machines.put("color", "blue", ...names);
  await machines.untilVoters(...names);
  await machines.copy("n2", "copy");
  const listen = machines.peers.spare ?? "";
  machines.start("n2", { flags, listen, data: "copy" }, "second");
  assertMatch((await machines.exited("second")).log, /it is a copy/);
  machines.start("n2", { flags, listen }, "second");
  assertMatch((await machines.exited("second")).log, /held by process \d+/);
  // If a node with an empty data directory has the name of a running member, the node waits. It logs the command that
  // would let it replace that member.
  machines.start("n2", { flags: machines.peersFlag(names, { n2: listen }), listen, data: "second" }, "second");
  await machines.untilLogged(
    "second",
    /n2 waits: cluster balsa .* has n2 at .*; if this is its new address, run: balsa member move n2 /,
  );
  await machines.stop("second");

  await machines.kill("n3");
  await machines.put("color", "green", "n1", "n2");
  await machines.lose("n2");
  await machines.copy("copy", "n2");
  machines.start("n2", { flags });
  const { code, log } = await machines.exited("n2");
  assertEquals(code, 1);
  assertStringIncludes(log, "may lack what n2 has acknowledged since");
  // If the copy had been accepted, n2 and n3 would have formed a majority that lacks "green".
  await Deno.remove(machines.dataDir("n2"), { recursive: true });
  machines.start("n2", { flags });
  machines.start("n3", { flags });
  await machines.untilVoters(...names);
  assertEquals(await machines.get("color", ...names), "green");
});
