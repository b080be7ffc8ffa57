/** The shell works through one forwarded port of a follower, with TLS and tokens. */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { SlowLink } from "../../bench/slow_link.ts";
import { TestCertificates } from "../../support/certificates.ts";
import { balsa } from "../../support/machines.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { longTimeoutCommandLine } from "../security/long_timeout_node.ts";

Deno.test("one address: commands and the prompt work through a follower's forwarded port", async () => {
  const certificates = await TestCertificates.make();
  await using nodes = ProcessCluster.start({ tls: certificates.of("node"), commandLine: longTimeoutCommandLine });
  const leader = await nodes.leader();
  const [follower, other] = nodes.ids.filter((id) => id !== leader);
  const port = Number(nodes.peers[follower].split(":")[1]);
  using tunnel = new SlowLink(() => port, { delayMs: 0, bytesPerSecond: 100e6 });
  const { cert, key, ca } = certificates.of("client");
  const env = { BALSA_SERVERS: tunnel.address, BALSA_TLS_CERT: cert, BALSA_TLS_KEY: key, BALSA_TLS_CA: ca };
  // Deno's permissions stand in for the firewall.
  const firewalled = balsa.toSpliced(1, 0, `--deny-net=${nodes.addresses.join()}`);
  const run = async (words: string, token?: string, input = "") => {
    const child = new Deno.Command(Deno.execPath(), {
      args: [...firewalled, ...words.split(" ")],
      env: { ...env, NO_COLOR: "1", ...token && { BALSA_TOKEN: token } },
      stdin: "piped",
      stdout: "piped",
      stderr: "piped",
    }).spawn();
    await new Blob([input]).stream().pipeTo(child.stdin);
    const { code, stdout, stderr } = await child.output();
    return { code, out: new TextDecoder().decode(stdout).trim(), err: new TextDecoder().decode(stderr) };
  };
  const ok = async (...command: Parameters<typeof run>) => {
    const { code, out, err } = await run(...command);
    assertEquals(code, 0, `${command[0]}: ${err}`);
    return out;
  };

  const admin = await ok("token add ops --admin");
  const app = await ok("token add app --read --write --prefix app/", admin);
  await ok("put app/color blue", app);
  assertEquals(await ok("shell", app, "append app/color -green\nget app/color\n"), "blue-green");
  const refused = await run("put app/color red");
  assertEquals(refused.code, 1);
  assertStringIncludes(refused.err, "the client has none");

  assertEquals(await ok(`leader transfer ${other}`, admin), `${other} at ${nodes.peers[other]}`);
  assertMatch(await ok("member list", admin), new RegExp(`^${other} +\\S+ +leader`, "m"));
});
