/**
 * Real processes warn about expiring certificates and incomplete restores, and survive a failure to write their log
 * output.
 */
import { assertEquals, assertMatch } from "@std/assert";
import { Child } from "../../../shell/process/child.ts";
import { freePorts } from "../../support/free_ports.ts";
import { balsa, Machines } from "../../support/machines.ts";

Deno.test("warnings: a certificate that expires soon is reported in the log, in status and as a metric", async () => {
  await using machines = new Machines("n1");
  const tls = `${machines.directory}/tls`;
  await machines.balsaOk("tls", "init", ...machines.peersFlag(["n1"]), "--out", tls, "--days", "1");
  const files = (name: string): string[] => [
    "--tls-cert",
    `${tls}/${name}.crt`,
    "--tls-key",
    `${tls}/${name}.key`,
    "--tls-ca",
    `${tls}/ca.crt`,
  ];
  const http = `127.0.0.1:${freePorts(1)[0]}`;
  machines.start("n1", { flags: [...machines.peersFlag(["n1"]), ...files("n1"), "--http", http] });
  await machines.untilLogged(
    "n1",
    /warn n1 certificateExpires: The certificate expires on \d{4}-\d\d-\d\d \d\d:\d\d UTC/,
  );
  await machines.untilLogged("n1", /leads term/);
  const status = await machines.balsaOk("status", "--check", ...machines.serversFlag("n1"), ...files("client"));
  assertMatch(status, /n1: The certificate expires on /);
  const metrics = await (await fetch(`http://${http}/metrics`)).text();
  const endMs = 1000 * Number(/^balsa_certificate_expiry_timestamp_seconds (\S+)$/m.exec(metrics)?.[1]);
  assertEquals(Math.round((endMs - Date.now()) / 3_600_000), 24);
});

Deno.test("warnings: an interrupted restore is reported, and can be repeated in the same directory", async () => {
  await using machines = new Machines("n1");
  machines.start("n1");
  await machines.put("color", "blue", "n1");
  const file = `${machines.directory}/backup`;
  await machines.balsaOk("snapshot", "save", file, ...machines.serversFlag("n1"));
  await machines.lose("n1");
  const restore = [
    "snapshot",
    "restore",
    file,
    ...machines.peersFlag(["n1"]),
    "--id",
    "n1",
    "--data",
    machines.dataDir("n1"),
  ];
  await machines.balsaOk(...restore);
  // A restore removes this marker file in its last step, so recreating the file imitates an interrupted restore.
  await Deno.writeFile(`${machines.dataDir("n1")}/restoring`, new Uint8Array());
  machines.start("n1");
  const { code, log } = await machines.exited("n1");
  assertEquals(code, 1);
  assertMatch(
    log,
    /the restore of a backup was interrupted.*Run balsa snapshot restore again, with the same directory/,
  );
  assertEquals((await machines.balsa("disk", "verify", machines.dataDir("n1"))).code, 1);
  await machines.balsaOk(...restore);
  machines.start("n1");
  assertEquals(await machines.get("color", "n1"), "blue");
});

Deno.test("logging: a node keeps serving if it cannot write its log output, and a child keeps running if its parent cannot write the child's log file", async () => {
  await using machines = new Machines("n1");
  const node = ["node", "--id", "n1", "--listen", machines.peers["n1"] ?? "", "--data", machines.dataDir("n1")];
  const process = new Deno.Command("sh", {
    args: ["-c", 'exec "$0" "$@" >/dev/full 2>&1', Deno.execPath(), ...balsa, ...node, ...machines.peersFlag(["n1"])],
    stdin: "null",
    stdout: "null",
    stderr: "null",
  }).spawn();
  try {
    await machines.put("color", "blue", "n1");
  } finally {
    process.kill("SIGTERM");
  }
  assertEquals((await process.status).code, 0);

  const lines: string[] = [];
  const child = new Child({
    settings: null,
    args: ["eval", "for (const line of ['one', 'two']) console.log(line)"],
    logFile: "/dev/full",
    onOutput: (line) => void lines.push(line),
  });
  assertEquals([await child.ended, lines], [0, ["one", "two"]]);
});
