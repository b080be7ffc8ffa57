/** What a program sees of its node's membership, and how it names another member. */
import { assertEquals } from "@std/assert";
import { testLayers } from "../../support/layers.ts";

testLayers(
  "transferLeadership takes a name or a member id",
  { onEvent() {} },
  async ({ cluster, leader, followers }) => {
    const next = followers[1]!;
    leader.node.transferLeadership(next.options.id);
    await cluster.until("the transfer by name", () => cluster.leader() === next.options.id);
    next.node.transferLeadership(leader.node.id);
    await cluster.until("the transfer by id", () => cluster.leader() === leader.options.id);
  },
);

testLayers("transferLeadership warns of a name that is no voter's", { size: 1, onEvent() {} }, async ({ cluster }) => {
  const warnings: string[] = [];
  await cluster.stop("n1");
  const { node } = await cluster.start("n1", {
    onEvent: ({ event, message }) => void (event === "transferRefused" && warnings.push(message)),
  });
  node.transferLeadership("n9");
  assertEquals(warnings, ["Cannot transfer leadership to n9: it is not a voter; name one of n1"]);
});

for (const voter of [true, false]) {
  const name = `a removed ${voter ? "voter" : "non-voter"} is notified once, until it is added again`;
  testLayers(name, { size: 1, onEvent() {} }, async ({ cluster, simulation }) => {
    const votesWhenRemoved: unknown[] = [];
    const added = await cluster.start("n2", {
      join: cluster.addresses,
      onStatus: ({ isRemoved, hasVote }) => void (isRemoved && votesWhenRemoved.push(hasVote)),
    });
    await cluster.client().add("n2", cluster.address("n2"), { voter });
    await cluster.client().remove("n2");
    await cluster.until("the callback", () => votesWhenRemoved.length > 0);
    await simulation.sleep(2_000);
    assertEquals(votesWhenRemoved, [false]);
    await cluster.client().add("n2", cluster.address("n2"));
    await cluster.until("its vote", () => added.status().hasVote === true);
    assertEquals(added.status().isRemoved, false);
  });
}
