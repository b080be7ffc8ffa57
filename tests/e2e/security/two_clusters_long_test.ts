/** A restored copy accepts the certificates and tokens of its original, so neither keeps a client out of it. */
import { assertEquals } from "@std/assert";
import { Clerk } from "../../../kv/mod.ts";
import { realNetwork } from "../../../raft/common/platform/real_network.ts";
import { networkWith } from "../../../raft/common/platform/tls_network.ts";
import { MembersClient, openBackup, restoreBackup, saveBackup, TokensClient } from "../../../raft/mod.ts";
import { saveBackupOver } from "../../../raft/rsm/admin/backup.ts";
import { TestCertificates } from "../../support/certificates.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { tunnelled } from "../../support/relays.ts";
import { longTimeoutCommandLine } from "./long_timeout_node.ts";

Deno.test("two clusters: calls with TLS and a token pass a restored copy at the members' addresses", async () => {
  const certificates = await TestCertificates.make();
  const nodeOptions = { tls: certificates.of("node"), commandLine: longTimeoutCommandLine };
  const tls = certificates.of("client");
  const rights = { read: true, write: true, admin: true, prefix: null };
  await using remote = ProcessCluster.start(nodeOptions);
  const leader = await remote.leader();
  const [follower, other] = remote.ids.filter((id) => id !== leader) as [string, string];
  await using firstTokens = new TokensClient(remote.addresses, { tls });
  const token = await firstTokens.add({ name: "ops", ...rights });
  const direct = { tls, token };

  await using copy = new ProcessCluster({ ...nodeOptions, count: 1 });
  const path = `${copy.directory}/backup`;
  const { clusterId } = await saveBackup(path, remote.addresses, direct);
  await restoreBackup(await openBackup(path), { id: "n1", peers: copy.peers, dataDir: copy.dataDir("n1") });
  copy.start("n1");
  await using copyClerk = new Clerk(copy.addresses, direct);
  await copyClerk.put("owner", "copy", { timeoutMs: 60_000 });

  // The tunnel's address is only a name in this table: no socket is opened to it.
  const tunnel = "127.0.0.1:1";
  const network = tunnelled(networkWith(tls, realNetwork), {
    ...Object.fromEntries([...remote.addresses, ...copy.addresses].map((address) => [address, copy.peers.n1!])),
    [tunnel]: remote.peers[follower]!,
  });
  await using clerk = new Clerk([tunnel], { network, token });
  await clerk.put("owner", "remote");
  assertEquals(await copyClerk.get("owner"), "copy");
  assertEquals((await Array.fromAsync(clerk.snapshot())).map(({ value }) => value), ["remote"]);
  assertEquals((await saveBackupOver(network, path, [tunnel], { token })).clusterId, clusterId);

  await using tokens = new TokensClient([tunnel], { network, token });
  await using app = new Clerk(remote.addresses, { tls, token: await tokens.add({ name: "app", ...rights }) });
  assertEquals(await app.get("owner"), "remote");

  await new MembersClient([tunnel], { network, token }).remove(other);
  const { members } = await new MembersClient(remote.addresses, direct).list();
  assertEquals(members.map(({ name }) => name).toSorted(), [leader, follower].toSorted());
});
