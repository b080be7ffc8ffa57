/**
 * Tests scheduled backups. The configured number of backups is kept, each is intact, and a failure never deletes a
 * backup.
 */
import { assertEquals, assertMatch } from "@std/assert";
import { KvServer } from "../../../kv/mod.ts";
import { type NodeEvent, openBackup } from "../../../raft/mod.ts";
import { freePorts } from "../../support/free_ports.ts";
import { Machines } from "../../support/machines.ts";
import { until } from "../../support/until.ts";

/** A server together with the messages of its events. By default, the server saves a backup every second. */
interface BackupServer extends AsyncDisposable {
  readonly server: KvServer;
  readonly messagesOf: (event: string) => string[];
}

/** The directories and the address of a single-node cluster. */
interface Fixture extends AsyncDisposable {
  readonly directory: string;
  readonly backups: () => string[];
  readonly start: (schedule?: { readonly keep?: number; readonly everyMs?: number }) => Promise<BackupServer>;
}

async function createFixture(): Promise<Fixture> {
  const root = await Deno.makeTempDir();
  const [directory, listen] = [`${root}/deep/backups`, `127.0.0.1:${freePorts(1)[0]}`];
  return {
    directory,
    backups: () => [...Deno.readDirSync(directory)].map(({ name }) => name).filter((name) => /^balsa-.*Z$/.test(name)),
    async start(schedule = {}) {
      const events: NodeEvent[] = [];
      const server = await KvServer.start({
        id: "n1",
        listen,
        peers: { n1: listen },
        dataDir: `${root}/n1`,
        backups: { directory, everyMs: 1_000, ...schedule },
        onEvent: (event) => events.push(event),
      });
      const messagesOf = (name: string): string[] =>
        events.filter(({ event }) => event === name).map(({ message }) => message);
      return { server, messagesOf, [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() };
    },
    [Symbol.asyncDispose]: () => Deno.remove(root, { recursive: true }),
  };
}

/** Backups are due at multiples of the interval since 1970, so a shorter one could end during a test. */
const once = { everyMs: 1_000 * 365 * 24 * 3_600_000 };

Deno.test("scheduled backups: the newest are kept, and each is intact", async () => {
  await using fixture = await createFixture();
  {
    await using saving = await fixture.start({ keep: 2 });
    await until("four backups", () => saving.messagesOf("backupSaved").length >= 4, { timeoutMs: 20_000 });
    assertEquals(saving.messagesOf("backupFailed"), []);
  }
  const kept = fixture.backups();
  assertEquals(kept.length, 2);
  for (const name of kept) {
    assertMatch(name, /^balsa-[a-z0-9]+-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\dZ$/);
    assertEquals((await openBackup(`${fixture.directory}/${name}`)).info.clusterName, "balsa");
  }
});

Deno.test("scheduled backups: a restarted server finds the newest backup, and does not save it again", async () => {
  await using fixture = await createFixture();
  {
    await using saving = await fixture.start(once);
    await until("a backup", () => saving.messagesOf("backupSaved").length > 0);
  }
  const before = fixture.backups();
  await using again = await fixture.start(once);
  const timeOf = (): number => {
    const metric = again.server.service.metrics?.read().find(({ name }) => name === "balsa_backup_timestamp_seconds");
    return metric?.kind === "gauge" ? metric.samples[0]?.value ?? 0 : 0;
  };
  await until("the backup timestamp metric", () => timeOf() > 0);
  assertEquals([again.messagesOf("backupSaved"), fixture.backups()], [[], before]);
});

Deno.test("scheduled backups: a failed backup is reported and retried, and the failure neither stops the server nor deletes a backup", async () => {
  await using fixture = await createFixture();
  let partial: string;
  {
    await using saving = await fixture.start(once);
    await until("a backup", () => saving.messagesOf("backupSaved").length > 0);
    partial = `${fixture.directory}/saving-${saving.server.status().clusterId}-n1`;
  }
  // Make the next backup fail by creating a directory at the path where it would be written. A running server could
  // already be writing there.
  await Deno.mkdir(partial);
  await using saving = await fixture.start({ keep: 1 });
  await until("a failure", () => saving.messagesOf("backupFailed").length > 0);
  assertMatch(
    saving.messagesOf("backupFailed")[0] ?? "",
    /Cannot save .*: it is not a file.*The next attempt is in 1 s/,
  );
  const [left = "", ...more] = fixture.backups();
  assertEquals(more, []);
  await openBackup(`${fixture.directory}/${left}`);
  await using clerk = saving.server.clerk();
  await clerk.put("color", "blue");
  const saved = saving.messagesOf("backupSaved").length;
  await Deno.remove(partial);
  await until("another backup", () => saving.messagesOf("backupSaved").length > saved);
});

Deno.test("scheduled backups: a corrupt backup is reported and replaced, and other files are left alone", async () => {
  await using fixture = await createFixture();
  {
    await using saving = await fixture.start(once);
    await until("a backup", () => saving.messagesOf("backupSaved").length > 0);
  }
  const [name = ""] = fixture.backups();
  await Deno.truncate(`${fixture.directory}/${name}`, 100);
  const others = [`${name}.old`, "balsa-other-2020-01-01T00-00-00Z", "notes"];
  for (const other of others) await Deno.writeTextFile(`${fixture.directory}/${other}`, "");
  await using saving = await fixture.start({ ...once, keep: 1 });
  await until("an intact backup", () => saving.messagesOf("backupSaved").length > 0);
  assertMatch(saving.messagesOf("backupFailed").join(), /it is damaged/);
  await openBackup(`${fixture.directory}/${name}`);
  assertEquals([...Deno.readDirSync(fixture.directory)].map((file) => file.name).sort(), [...others, name].sort());
});

Deno.test("scheduled backups: three nodes that share a directory save one series of backups, which can restore a cluster", async () => {
  await using machines = new Machines("n1", "n2", "n3");
  const names = ["n1", "n2", "n3"];
  const directory = `${machines.directory}/backups`;
  const flags = [...machines.peersFlag(names), "--backups", directory, "--backup-every", "5s", "--backup-keep", "2"];
  for (const name of names) machines.start(name, { flags });
  await machines.put("color", "blue", ...names);
  const saved = (): string[] => names.flatMap((name) => machines.log(name).match(/backupSaved: .*/g) ?? []);
  await until("three backups", () => new Set(saved()).size >= 3, { timeoutMs: 90_000 });
  const kept = (): string[] =>
    [...Deno.readDirSync(directory)].map(({ name }) => name).filter((name) => name.startsWith("balsa-")).sort();
  await until("all but two backups to be deleted", () => kept().length === 2);
  const [, newest = ""] = kept();
  await machines.lose(...names);
  const restore = ["snapshot", "restore", `${directory}/${newest}`, ...machines.peersFlag(names)];
  await machines.balsaOk(...restore, "--id", "n1", "--data", machines.dataDir("n1"));
  for (const name of names) machines.start(name);
  assertEquals(await machines.get("color", ...names), "blue");
});

Deno.test("scheduled backups: a node with a certificate saves backups without a token, although clients need a token", async () => {
  await using machines = new Machines("n1");
  const tls = `${machines.directory}/tls`;
  await machines.balsaOk("tls", "init", ...machines.peersFlag(["n1"]), "--out", tls);
  const files = (name: string): string[] => [
    "--tls-cert",
    `${tls}/${name}.crt`,
    "--tls-key",
    `${tls}/${name}.key`,
    "--tls-ca",
    `${tls}/ca.crt`,
  ];
  const backups = ["--backups", `${machines.directory}/backups`, "--backup-every", "1s"];
  machines.start("n1", { flags: [...machines.peersFlag(["n1"]), ...files("n1"), ...backups] });
  await machines.untilLogged("n1", /backupSaved/);
  const servers = [...machines.serversFlag("n1"), ...files("client")];
  await machines.balsaOk("token", "add", "ops", "--admin", ...servers);
  assertEquals((await machines.balsa("get", "color", ...servers)).code, 1);
  const count = (): number => machines.log("n1").match(/backupSaved/g)?.length ?? 0;
  const before = count();
  await until("two more backups", () => count() >= before + 2);
  assertEquals(machines.log("n1").match(/backupFailed.*/g), null);
});

Deno.test(
  "scheduled backups: verifying a backup leaves no file open",
  { ignore: Deno.build.os !== "linux" },
  async () => {
    await using fixture = await createFixture();
    {
      await using saving = await fixture.start(once);
      await until("a backup", () => saving.messagesOf("backupSaved").length > 0);
    }
    await openBackup(`${fixture.directory}/${fixture.backups()[0]}`);
    const targets = [...Deno.readDirSync("/proc/self/fd")].map(({ name }) =>
      Deno.readLink(`/proc/self/fd/${name}`).catch(() => "")
    );
    assertEquals((await Promise.all(targets)).filter((path) => path.includes(fixture.directory)), []);
  },
);
