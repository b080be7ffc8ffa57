/** When a group changes the addresses that the configuration lists for it. */
import { assertEquals } from "@std/assert";
import { addressesOf, type GroupMember } from "../../../../kv/shards/server/address_watch.ts";

Deno.test("shard addresses: change only on evidence", () => {
  const member = (name: string, more: Partial<GroupMember> = {}): GroupMember => (
    { name, address: `${name}:1`, isHeard: true, isNew: false, ...more }
  );
  const next = (members: GroupMember[], found: Record<string, string | null>, former: string[] = []): string => {
    const hasChanged = former.length > 0 || members.some(({ isNew }) => isNew);
    return addressesOf({ members, former, hasChanged, found: new Map(Object.entries(found)) }).servers.join();
  };
  const [a, b] = [member("a"), member("b")];
  const moved = member("b", { address: "new:1", isNew: true });
  // Clients use the same addresses as the members, so the group's Raft log alone shows which addresses to list.
  assertEquals(next([a, b], { "a:1": null, "b:1": null }), "a:1,b:1");
  assertEquals(next([a, b], { "a:1": null }), "a:1,b:1");
  assertEquals(next([a], { "a:1": null, "b:1": "b" }, ["b:1"]), "a:1");
  assertEquals(next([a, moved], { "a:1": null, "b:1": null }, ["b:1"]), "a:1,new:1");
  assertEquals(next([a, moved], { "a:1": null, "b:1": "b" }, ["b:1"]), "a:1,b:1,new:1");
  // Clients use other addresses (in upper case) than the members do. Only a probe, that is, a status request, shows to
  // which member such an address leads. Null means that the probe got no answer.
  assertEquals(next([a, b], { "A:1": "a", "B:1": null }), "A:1,B:1");
  assertEquals(next([a, b], { "A:1": null, "B:1": null }), "A:1,B:1");
  assertEquals(next([a, b], { "A:1": "a", "B:1": "b", "both:1": null }), "A:1,B:1,both:1");
  assertEquals(next([a, moved], { "A:1": "a", "B:1": "b" }, ["b:1"]), "A:1,B:1");
  assertEquals(next([a, moved], { "A:1": "a", "B:1": null }, ["b:1"]), "A:1,new:1");
  assertEquals(next([a, moved], { "A:1": null, "B:1": null }, ["b:1"]), "A:1,B:1,new:1");
  assertEquals(next([a, { ...moved, isHeard: false }], { "A:1": "a", "B:1": null }, ["b:1"]), "A:1,B:1");
  assertEquals(next([a], { "A:1": "a", "B:1": null }, ["b:1"]), "A:1");
  assertEquals(next([a], { "A:1": null, "B:1": null }, ["b:1"]), "A:1,B:1");
  assertEquals(next([member("a", { address: "", isNew: true })], { "A:1": null }), "A:1");
});
