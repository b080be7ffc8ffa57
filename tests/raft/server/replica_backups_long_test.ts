/** The backups of the two lower layers, with real files, sockets and commands. */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { RaftServer, ReplicatedStateMachine } from "../../../mod.ts";
import { BackupError, saveBackup } from "../../../raft/mod.ts";
import { sourceOf } from "../../../raft/rsm/machine/state_machine.ts";
import { TestCertificates } from "../../support/certificates.ts";
import { freeAddress } from "../../support/free_ports.ts";
import { runScript } from "../../support/script.ts";
import { until } from "../../support/until.ts";

function setUp() {
  const path = Deno.makeTempDirSync();
  const events = [];
  const state = { text: "", position: null };
  const bytes = () => new TextEncoder().encode(state.text);
  const restore = async (chunks) => void (state.text = await new Response(ReadableStream.from(chunks)).text());
  const machine = {
    apply: (text) => state.text += text,
    query: () => state.text,
    snapshot: () => sourceOf([bytes()]),
    restore,
  };
  return {
    path,
    state,
    machine,
    node: (name) => ({ listen: freeAddress(), dataDir: `${path}/${name}`, onEvent: (event) => events.push(event) }),
    messageOf: (name) => events.find(({ event }) => event === name)?.message,
    [Symbol.dispose]: () => Deno.removeSync(path, { recursive: true }),
  };
}

function durableOf(state) {
  return {
    position: () => state.position,
    commit: (position) => state.position = position,
    reset: () => Object.assign(state, { text: "", position: null }),
  };
}

async function submitOnce(options, text) {
  await using server = await ReplicatedStateMachine.start(options);
  return await server.submit(text);
}

async function runAdvice(test) {
  await runScript(test.messageOf("stateRebuilt").match(/(?<=`)(?:mv|balsa) [^`]+/g).join("\n"), test.path);
}

Deno.test("the commands in the warning of a reset bring the state back", async () => {
  using test = setUp();
  const { state, machine } = test;
  machine.durable = durableOf(state);
  await submitOnce({ ...test.node("data"), machine }, "a");
  const mistyped = { ...test.node("it's; wrong"), machine };
  assertEquals(await submitOnce(mistyped, "b"), "b");
  await runAdvice(test);
  assertEquals(await submitOnce(mistyped, "c"), "ac");
});

Deno.test("the commands in the warning bring back a state that had no position", async () => {
  using test = setUp();
  const { state, machine } = test;
  machine.durable = durableOf(state);
  const node = test.node("data");
  state.text = "old";
  assertEquals(await submitOnce({ ...node, machine }, "a"), "a");
  await runAdvice(test);
  assertEquals(await submitOnce({ ...node, machine }, "b"), "oldb");
});

Deno.test("a machine saves scheduled backups, and serves its state only to its operators", async () => {
  using test = setUp();
  const certificates = await TestCertificates.make();
  const foreign = { ...(await TestCertificates.make()).of("client"), ca: certificates.path("ca.crt") };
  const backups = { directory: `${test.path}/backups` };
  const options = { ...test.node("data"), machine: test.machine, tls: certificates.of("node"), backups };
  test.state.text = "old";
  assertEquals(await ReplicatedStateMachine.importState(options), true);
  assertEquals(await ReplicatedStateMachine.importState(options), false);
  {
    await using _server = await ReplicatedStateMachine.start(options);
    await until("a backup", () => test.messageOf("backupSaved") !== undefined);
    const save = (tls) => saveBackup(`${test.path}/fetched`, [options.listen], { tls });
    for (const tls of [undefined, foreign]) await assertRejects(() => save(tls), BackupError);
    assertEquals(test.messageOf("audit"), undefined);
    await save(certificates.of("client"));
    assertStringIncludes(test.messageOf("audit"), "save a backup");
  }
  await runScript("balsa snapshot restore backups/* --data new", test.path);
  test.state.text = "";
  await using restored = await ReplicatedStateMachine.start({ ...test.node("new"), machine: test.machine });
  assertEquals(await restored.read(null), "old");
});

Deno.test("the scheduled backups of a RaftServer, and those of the command, have the commands after its snapshot", async () => {
  using test = setUp();
  const { state, machine: { restore } } = test;
  const program = { restore, apply: ({ data }) => state.text += new TextDecoder().decode(data) };
  const node = test.node("data");
  {
    await using raft = await RaftServer.start({ ...node, ...program });
    const { index } = await raft.propose(new TextEncoder().encode("a"));
    await raft.snapshot(index, new TextEncoder().encode("a"));
    const last = await raft.propose(new TextEncoder().encode("b"));
    const printed = await runScript(
      `balsa snapshot save file --servers ${raft.address}; balsa snapshot verify file; ! balsa snapshot export file`,
      test.path,
    );
    for (const part of [`entry ${last.index}`, "only its own program", "not a snapshot of the key"]) {
      assertStringIncludes(printed, part);
    }
  }
  {
    await using _raft = await RaftServer.start({ ...node, ...program, backups: { directory: `${test.path}/backups` } });
    await until("a backup", () => test.messageOf("backupSaved") !== undefined);
  }
  await runScript("balsa snapshot restore file --data saved; balsa snapshot restore backups/* --data due", test.path);
  for (const name of ["saved", "due"]) {
    state.text = "";
    await using raft = await RaftServer.start({ ...test.node(name), ...program });
    await raft.readBarrier();
    assertEquals(state.text, "ab", name);
  }
});
