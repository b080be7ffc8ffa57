/**
 * Tests that the details of a command's error reach the caller, and that earlier releases can still decode the
 * command's result.
 */
import { assert, assertEquals, assertInstanceOf, assertMatch, assertRejects } from "@std/assert";
import type { NodeEvent } from "../../../../raft/common/monitoring/events.ts";
import { detailsOf, errorFrom } from "../../../../raft/replicate/program/error_details.ts";
import { CommandError } from "../../../../raft/replicate/program/calls.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { AppCluster } from "../app_cluster.ts";

const state = () => ({ seat: { owner: "ann" } as { owner: string; category?: { price: number } } });
type State = ReturnType<typeof state>;

function priceOf(seat: State["seat"]): number {
  return (seat.category as { price: number }).price;
}

const commands = {
  buy: ({ seat }: State) => priceOf(seat),
  take({ seat }: State): void {
    seat.owner = "bob";
    const error = new Error("taken", { cause: new RangeError("too late") });
    throw Object.assign(error, { name: "Conflict", code: "taken", status: 409, seat, response: new Headers() });
  },
};

function roundTrip(thrown: unknown) {
  const details = detailsOf(thrown);
  assert(details === undefined || details.length < 120_000);
  return details && errorFrom(details);
}

Deno.test("errors: the name, stack and plain properties reach the caller, and a bug emits an event", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const events: NodeEvent[] = [];
    const cluster = new AppCluster(simulation, { state, commands, onEvent: (event) => void events.push(event) });
    await cluster.startAll();
    await using client = cluster.client();
    const bug = await assertRejects(() => client.call.buy(), CommandError);
    assertInstanceOf(bug.cause, TypeError);
    assertMatch(bug.cause.stack ?? "", /^TypeError: .*\n +at priceOf .*\n +at .*buy .*$/);
    // The second answer comes from the stored result.
    for (const _ of [1, 2]) {
      const error = await assertRejects(() => client.call.take(undefined, { idempotencyKey: "k" }), CommandError);
      assertEquals([error.name, error.message, error.code], ["CommandError", "taken", "taken"]);
      assertEquals(
        [error.cause?.name, { ...error.cause }],
        ["Conflict", { code: "taken", status: 409, seat: { owner: "bob" } }],
      );
      assertInstanceOf(error.cause?.cause, RangeError);
    }
    const reports = events.filter(({ event }) => event === "commandFailed");
    assertEquals(reports.map(({ message }) => /^buy failed.*at priceOf/s.test(message)), [true]);
  });
});

Deno.test("errors: any thrown value has details of a bounded size", () => {
  const cyclic = Object.assign(new Error("📁".repeat(50_000)), { large: "x".repeat(20_000), small: 1 });
  cyclic.cause = cyclic;
  const copy = roundTrip(cyclic);
  assertEquals({ ...copy }, { small: 1 });
  assertMatch(copy?.stack ?? "", /\n +at /);

  const plain = roundTrip(JSON.parse('{ "status": 404, "message": "gone", "__proto__": { "isAdmin": true } }'));
  assertInstanceOf(plain, Error);
  assertEquals([plain.status, plain.message, plain.isAdmin], [404, "gone", undefined]);

  const unreadable = new Proxy({}, { get: () => JSON.parse("{") });
  for (const thrown of [unreadable, "text", null]) assertEquals(roundTrip(thrown), undefined);
  assertEquals(errorFrom(Uint8Array.of(1, 2)), undefined);
});
