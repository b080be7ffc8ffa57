/** Tests that a cluster of processes with TLS withstands connections that present no certificate. */
import { assertEquals } from "@std/assert";
import { Clerk } from "../../../mod.ts";
import { TestCertificates } from "../../support/certificates.ts";
import { freePorts } from "../../support/free_ports.ts";
import { longTimeoutCommandLine } from "./long_timeout_node.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { configFlags } from "../../support/deno_config.ts";

const certificates = await TestCertificates.make();

Deno.test("tls: a port scan, plain text and 5,000 idle connections do not affect legitimate clients", async () => {
  await using nodes = ProcessCluster.start({ tls: certificates.of("node"), commandLine: longTimeoutCommandLine });
  const leader = await nodes.leader();
  const address = nodes.peers[leader] ?? "";
  const port = Number(address.split(":")[1]);
  await using clerk = nodes.client();
  await clerk.put("color", "blue");
  const { term } = await clerk.status(address);
  const idle: Deno.TcpConn[] = [];
  const payloads = ["GET / HTTP/1.1\r\n\r\n", "\0\0\0\x05hello", "\x16\x03\x01\x02\0\x01", ""];
  try {
    for (let count = 0; count < 5_000; count++) {
      idle.push(await Deno.connect({ port }));
      if (count % 500 > 0) continue;
      for (const text of payloads) {
        const scan = await Deno.connect({ port });
        await scan.write(new TextEncoder().encode(text)).catch(() => 0);
        if (text.length % 2 === 0) scan.close();
        else idle.push(scan);
      }
      await using visitor = new Clerk([address], { tls: certificates.of("client") });
      await visitor.append("color", ".");
      await clerk.append("color", "!");
    }
    assertEquals(await clerk.get("color"), `blue${".!".repeat(10)}`);
    assertEquals((await clerk.status(address)).term, term, "the leader has changed");
  } finally {
    for (const connection of idle) connection.close();
  }
});

/** Returns a `balsa` command that resolves packages in the same way as these tests and has no standard input. */
async function balsa(words: readonly string[], env: Readonly<Record<string, string>>): Promise<Deno.Command> {
  const root = new URL("../../../", import.meta.url);
  const flags = await configFlags("shell");
  const args = ["run", "-qA", ...flags, "shell/main.ts", ...words];
  return new Deno.Command(Deno.execPath(), { args, env, cwd: root, stdin: "null", stdout: "piped", stderr: "piped" });
}

Deno.test("balsa node: reads its settings from a config file and environment variables, and runs without standard input, as under a supervisor", async () => {
  const directory = await Deno.makeTempDir({ prefix: "balsa-settings-" });
  const [port] = freePorts(1);
  const { cert, key, ca } = certificates.of("node");
  const settings = {
    id: "n1",
    listen: `0.0.0.0:${port}`,
    peers: `n1=127.0.0.1:${port}`,
    data: `${directory}/n1`,
    servers: `127.0.0.1:${port}`,
    "tls-cert": cert,
    "tls-key": key,
    "tls-ca": ca,
  };
  const lines = Object.entries(settings).map(([name, value]) => `${name} = ${value}\n`);
  await Deno.writeTextFile(`${directory}/balsa.conf`, lines.join(""));
  const env = { BALSA_CONFIG: `${directory}/balsa.conf`, BALSA_MAX_RAFT_STATE: "1000000B", NO_COLOR: "1" };
  const node = (await balsa(["node"], env)).spawn();
  try {
    const text = new TextDecoder();
    const put = await (await balsa(["put", "color", "blue", "--timeout", "30000ms"], env)).output();
    assertEquals(put.code, 0, text.decode(put.stderr));
    assertEquals(text.decode((await (await balsa(["get", "color"], env)).output()).stdout), "blue\n");
  } finally {
    node.kill("SIGTERM");
    const { code, stderr } = await node.output();
    await Deno.remove(directory, { recursive: true });
    assertEquals(code, 0, new TextDecoder().decode(stderr));
  }
});
