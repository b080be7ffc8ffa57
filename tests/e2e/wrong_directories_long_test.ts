/**
 * What operators do with data directories and names: rows of FAULTS, part 6; see `lost_machines_long_test.ts`.
 *
 * @module
 */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { Machines } from "../support/machines.ts";

Deno.test("O1, O5: a flag, and then a directory, belong to another cluster's node of the same name", async () => {
  await using machines = new Machines("n1", "n2", "n3");
  await using others = new Machines("n2");
  others.start("n2");
  await others.put("color", "red", "n2");
  const meta = await Deno.readFile(`${others.dataDir("n2")}/meta`);
  for (const name of ["n1", "n2", "n3"]) machines.start(name);
  await machines.put("color", "blue", "n1", "n2", "n3");
  await machines.untilVoters("n1", "n2", "n3");

  // O1, on every node: each is restarted with the wrong address, and later with the right one.
  const wrong = machines.peersFlag(["n1", "n2", "n3"], { n2: others.peers.n2 ?? "" });
  for (const name of ["n1", "n3"]) {
    await machines.stop(name);
    machines.start(name, { flags: wrong });
    await machines.untilLogged(name, /listens on/);
  }
  await machines.untilLogged(
    "n1",
    /Cannot send to peer n2.*this is cluster balsa with id .*, and n1.* is in one with id/,
  );
  for (const name of ["n1", "n3"]) {
    await machines.stop(name);
    machines.start(name);
  }
  await machines.untilVoters("n1", "n2", "n3");
  await machines.put("color", "green", "n1", "n2", "n3");
  assertEquals(await others.get("color", "n2"), "red");
  assertEquals(await Deno.readFile(`${others.dataDir("n2")}/meta`), meta, "what it heard left no trace");

  // O5: another node's directory, then another cluster's.
  await machines.stop("n2", "n3");
  machines.start("n2", { data: "n3" });
  const refused = await machines.exited("n2");
  assertEquals(refused.code, 1);
  assertMatch(refused.log, /it belongs to node n3 of cluster balsa/);
  await others.stop("n2");
  machines.start("n2", { data: `../${others.directory.split("/").at(-1)}/n2` });
  await machines.untilLogged("n2", /this is cluster balsa with id|is in one with id/);
  machines.start("n3");
  assertEquals(await machines.get("color", "n1", "n3"), "green");
  await machines.stop("n2");
  machines.start("n2");
  await machines.untilVoters("n1", "n2", "n3");
  others.start("n2");
  assertEquals(await others.get("color", "n2"), "red");
});

Deno.test("O6: cold backups are taken node by node while the cluster runs on, and later all are restored", async () => {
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
    assertMatch(refused.log, /it is a copy.*Start n\d with an empty directory.*balsa disk adopt/);
  }
  // The newest backup, and the others empty.
  await machines.balsaOk("disk", "recover", machines.dataDir("n3"), "--accept-loss");
  for (const name of ["n1", "n2"]) await Deno.remove(machines.dataDir(name), { recursive: true });
  for (const name of names) machines.start(name);
  assertEquals(await machines.get("backups", ...names), "n3");
  for (const name of ["n1", "n2"]) {
    await machines.balsaOk("member", "add", name, machines.peers[name] ?? "", ...machines.serversFlag("n3"));
  }
  await machines.untilVoters(...names);
});

Deno.test("O7, O10: a running node's directory is copied, run as a second process, and put back later", async () => {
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
  // An empty directory under a name that runs waits, and says how it could take over.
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
  // With the copy, n3 and n2 would have been a majority that has never heard of "green".
  await Deno.remove(machines.dataDir("n2"), { recursive: true });
  machines.start("n2", { flags });
  machines.start("n3", { flags });
  await machines.untilVoters(...names);
  assertEquals(await machines.get("color", ...names), "green");
});
