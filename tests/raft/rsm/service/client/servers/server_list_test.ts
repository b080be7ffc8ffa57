/**
 * Tests the order in which a client tries servers. The "given" servers are the addresses that the client was created
 * with; it learns the other members from the cluster. A round is one pass through the servers.
 */
import { assertEquals } from "@std/assert";
import { KnownMembers, ServerList } from "../../../../../../raft/rsm/service/client/servers/server_choice.ts";

/** Returns the next `count` servers to try, assuming that none is the leader. */
function take(servers: ServerList, count: number): string {
  return Array.from({ length: count }, () => servers.next()).join(" ");
}

Deno.test("ServerList: tries the given servers in turn, and other members only if no given server is reachable", () => {
  const servers = new ServerList(new KnownMembers(["a", "b"]), 1);
  assertEquals(take(servers, 5), "b a b a b");
  servers.setMembers("id", ["a", "c", "d"]);
  servers.found();
  assertEquals(take(servers, 4), "a b a b");
  servers.failed("a", 1_000);
  assertEquals(take(servers, 2), "b b");
  servers.failed("b", 1_000);
  assertEquals(take(servers, 4), "c d c d");
  servers.reached("a");
  servers.found();
  assertEquals(take(servers, 2), "a a");
});

Deno.test("ServerList: a server that refuses connections is still tried in each round, because it may be starting", () => {
  const servers = new ServerList(new KnownMembers(["a", "b"]), 0);
  servers.setMembers("id", ["a", "b", "c"]);
  servers.failed("b", 1);
  assertEquals(take(servers, 4), "a b a b");
  servers.failed("a", 1);
  assertEquals(take(servers, 6), "a b c a b c");
});

Deno.test("ServerList: a server that is no longer a member is skipped, except in every eighth round", () => {
  const servers = new ServerList(new KnownMembers(["a", "b"]), 0);
  servers.setMembers("id", ["a", "b", "c"]);
  servers.setMembers("id", ["b", "d"]);
  assertEquals([take(servers, 7), take(servers, 3), take(servers, 2)], ["b b b b b b b", "a b d", "b b"]);
});

Deno.test("ServerList: an outdated member list from a former member does not replace the current list", () => {
  const servers = new ServerList(new KnownMembers(["a"]), 0);
  servers.setMembers("id", ["c", "d"]);
  servers.addMembers("id", ["a", "b"]);
  servers.addMembers("another id", ["x"]);
  servers.failed("a", 1_000);
  assertEquals(take(servers, 4), "c d b c");
});

Deno.test("ServerList: a client sticks to the cluster that has answered, and moves only to a successor of that cluster", () => {
  const members = new KnownMembers(["a", "b", "c"]);
  const isUsed = (address: string, cluster: string, ...former: string[]) =>
    members.stillAdmits(address, { clusterId: cluster, origin: { isBegun: true, formerIds: former } });
  assertEquals([isUsed("a", "old"), isUsed("c", "new", "old")], [true, true], "no cluster has answered yet");
  members.confirm("old");
  assertEquals([isUsed("a", "old"), isUsed("b", "other"), isUsed("d", "new", "old")], [true, false, true]);
  members.confirm("new");
  assertEquals(
    [isUsed("a", "old"), isUsed("c", "new", "old"), isUsed("b", "old")],
    [false, true, false],
    "the client never moves back to a predecessor",
  );
});

Deno.test("ServerList: a client that follows replacements does so only if all given servers belong to one", () => {
  const members = new KnownMembers(["a", "b"], { followsReplacement: true });
  members.confirm("one");
  assertEquals(
    [members.stillAdmits("a", { clusterId: "two" }), members.stillAdmits("a", { clusterId: "two" })],
    [false, false],
  );
  assertEquals(
    [members.stillAdmits("a", { clusterId: "one" }), members.stillAdmits("b", { clusterId: "two" })],
    [true, false],
    "server a is back in the first cluster",
  );
  assertEquals(
    [members.stillAdmits("a", { clusterId: "two" }), members.stillAdmits("c", { clusterId: "two" })],
    [true, false],
  );
});
