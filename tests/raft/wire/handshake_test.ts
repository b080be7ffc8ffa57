/** The time and the size of a handshake, on the simulated network. */
import { assert, assertAlmostEquals, assertEquals } from "@std/assert";
import { Simulation } from "../../../raft/testing/mod.ts";
import { dial, type DialOutcome, longestDialMs } from "../../../raft/wire/dial.ts";
import { anonymousHello } from "../../../raft/wire/hello.ts";
import { listsAllMembers, wireLimits } from "../../../raft/wire/limits.ts";
import { WireListener } from "../../../raft/wire/listener.ts";

interface Setting {
  readonly roundTripMs?: number;
  readonly voters?: string[];
  readonly nonVoters?: string[];
  readonly prepare?: (simulation: Simulation) => void;
}

/** Dials the machine "server" with a timeout of 900 ms. */
async function dialWith(
  { roundTripMs = 0, voters = [], nonVoters = [], prepare }: Setting,
): Promise<DialOutcome & { tookMs: number }> {
  const latency = { minMs: roundTripMs / 2, maxMs: roundTripMs / 2 };
  using simulation = new Simulation({ seed: 1, network: { latency } });
  return await simulation.run(async () => {
    const server = simulation.process("server").start();
    const { address } = await WireListener.listen(server.network, "127.0.0.1:1", {
      clusterName: "balsa",
      nodeId: "n1",
      clock: server.clock,
      addresses: () => voters,
      nonVoterAddresses: () => nonVoters,
      onPeer() {},
      onClient: (accepted) => accepted.start({ frame() {}, closed() {} }),
    });
    prepare?.(simulation);
    const { network, clock } = simulation.process("client").start();
    const outcome = await dial(network, address, { hello: anonymousHello, clock, limits: wireLimits, timeoutMs: 900 });
    return { ...outcome, tookMs: simulation.nowMs };
  });
}

Deno.test("handshake: each of three round trips has its own timeout", async () => {
  const { kind, tookMs } = await dialWith({ roundTripMs: 600, prepare: ({ network }) => network.chargeForTls() });
  assertEquals(kind, "connected");
  assertAlmostEquals(tookMs, 1_800, 10);
  assertEquals([longestDialMs(900), longestDialMs(100)], [3_300, 400]);
});

Deno.test("handshake: a dead host or a frozen process costs one timeout", async () => {
  const outcomes = [
    await dialWith({ prepare: ({ network }) => network.disconnect("server") }),
    await dialWith({ prepare: (simulation) => simulation.process("server").pause() }),
  ];
  for (const { kind, tookMs } of outcomes) {
    assertEquals(kind, "unreachable");
    assertAlmostEquals(tookMs, 900, 10);
  }
});

Deno.test("handshake: the reply lists the members that fit, and a partial list is never taken for complete", async () => {
  const cases = [
    { length: 20, voters: 3, nonVoters: 15, listed: 18, nonVoterCount: 15, isComplete: true },
    { length: 20, voters: 3, nonVoters: 17, listed: 19, nonVoterCount: 16, isComplete: false },
    { length: 250, voters: 3, nonVoters: 15, listed: 16, nonVoterCount: 13, isComplete: false },
    { length: 500, voters: 9, nonVoters: 1, listed: 8, nonVoterCount: undefined, isComplete: false },
  ];
  for (const { length, voters, nonVoters, listed, nonVoterCount, isComplete } of cases) {
    const all = Array.from({ length: voters + nonVoters }, (_, at) => `:${at}`.padStart(length, "x"));
    const outcome = await dialWith({ voters: all.slice(0, voters), nonVoters: all.slice(voters) });
    assert(outcome.kind === "connected");
    const { reply } = outcome;
    assertEquals(reply.addresses, all.slice(0, listed));
    assertEquals([reply.nonVoterCount, listsAllMembers(reply)], [nonVoterCount, isComplete]);
  }
});

Deno.test("handshake: a list of 1,536 bytes may be partial", () => {
  const isComplete = (bytes: number): boolean => listsAllMembers({ addresses: ["x".repeat(bytes)] });
  assertEquals([isComplete(1_535), isComplete(1_536)], [true, false]);
});
