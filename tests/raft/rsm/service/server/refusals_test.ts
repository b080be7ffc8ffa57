/** Refusals of the service layer: the replies to rejected commands, and invalid input to its clients. */
import { assertEquals, assertRejects, assertStringIncludes, assertThrows } from "@std/assert";
import { Service } from "../../../../../raft/mod.ts";
import { CallError } from "../../../../../raft/rsm/service/client/contracts/call_error.ts";
import { settingsOf } from "../../../../../raft/rsm/service/client/contracts/options.ts";
import { refusalOf } from "../../../../../raft/rsm/service/replies.ts";
import { Simulation } from "../../../../../raft/testing/mod.ts";
import { Line } from "../line_cluster.ts";

Deno.test("refusals: the reason for which a node rejects a command determines the kind of reply", () => {
  const members = { waiting: "", versionProblem: "", addressOf: () => null };
  const cases = [
    ["diskFull", "diskFull", "disk is full"],
    ["tooLarge", "badRequest", "too large"],
    ["configurationChangeInProgress", "unavailable", "configuration is being changed"],
    ["aborted", "unavailable", "in time"],
    ["timeout", "unavailable", "in time"],
  ] as const;
  for (const [reason, kind, text] of cases) {
    const refusal = refusalOf(reason, null, members);
    assertEquals(refusal.kind, kind);
    assertStringIncludes("message" in refusal ? refusal.message : "", text);
  }
});

Deno.test("refusals: a client's timeouts must be positive", () => {
  using simulation = new Simulation({ seed: 1 });
  const platform = simulation.process("client").start();
  for (const timeouts of [{ timeoutMs: 0 }, { timeoutMs: NaN }, { attemptTimeoutMs: -1 }]) {
    assertThrows(() => settingsOf({ ...platform, ...timeouts }), RangeError, "give a positive number of milliseconds");
  }
});

// `ServiceRules` is not exported, so the lists of published names do not cover its members.
Deno.test("refusals: Service.start applies the rule `validate`", async () => {
  using simulation = new Simulation({ seed: 1 });
  const line = new Line();
  const peers = { n1: "127.0.0.1:1" };
  const options = { id: "n1", listen: peers.n1, peers, dataDir: "n1", platform: simulation.process("n1").start() };
  await simulation.run(async () => {
    await using service = await Service.start(line, options, {
      validate: ({ kind }) => kind === "execute" ? "this service is read-only" : null,
    });
    await using client = service.client();
    await assertRejects(() => client.execute("one"), CallError, "this service is read-only");
  });
  assertEquals(line.words, []);
});
