/** Admission control: which requests start, in which order, and which are refused. */
import { assert, assertEquals, assertLess } from "@std/assert";
import { decodeCbor } from "../../../../raft/encoding/cbor.ts";
import { CborWriter } from "../../../../raft/encoding/cbor_writer.ts";
import { Admission, type Demand, demandOf } from "../../../../raft/service/server/admission.ts";
import { windowThresholds } from "../../../../raft/service/window.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

const [unavailable, overloaded] = [3, 6];

/** A node whose requests end when the test says so. By default, each request fills the initial window. */
class Node {
  readonly clock = new ManualClock();
  readonly admission = new Admission(this.clock, () => {});
  readonly started: string[] = [];
  /** The reply code of each refused request. */
  readonly refused: Record<string, unknown> = {};
  readonly running: (() => void)[] = [];

  request(name: string, client: { isOpen: boolean; delayMs?: number }, demand: Partial<Demand> = {}): void {
    const full = { lane: "commands", cost: windowThresholds.max, timeoutMs: Infinity, ...demand } as const;
    this.admission.admit(full, client, (reply) => {
      if (typeof reply !== "function") return;
      const writer = new CborWriter();
      reply(writer);
      this.refused[name] = (decodeCbor(writer.view()) as unknown[])[0];
    }, (respond) => {
      this.started.push(name);
      this.running.push(() => respond("done"));
    });
  }

  async endAll(): Promise<void> {
    for (const end of this.running.splice(0)) end();
    await Promise.resolve();
  }
}

Deno.test("admission: connections take turns, other lanes do not wait, and a closed connection's requests never start", async () => {
  const node = new Node();
  const [importer, other, gone] = [{ isOpen: true }, { isOpen: true }, { isOpen: true }];
  for (const name of ["a1", "a2", "a3"]) node.request(name, importer);
  node.request("gone", gone);
  node.request("b", other);
  node.request("renewal", importer, { lane: "urgent" });
  node.request("read", importer, { lane: "reads" });
  gone.isOpen = false;
  for (let round = 0; round < 3; round++) await node.endAll();
  assertEquals(node.started, ["a1", "renewal", "read", "a2", "b", "a3"]);
  assertEquals(node.clock.pendingTimers, 0);
});

Deno.test("admission: a request is refused before its timeout, and a node that completes nothing sends clients elsewhere", () => {
  const node = new Node();
  const client = { isOpen: true };
  node.request("late", { isOpen: true, delayMs: 100 }, { timeoutMs: 100 });
  node.request("running", client);
  node.request("patient", client);
  node.request("hurried", client, { timeoutMs: 200 });
  node.clock.advanceNow(199);
  assertEquals(node.refused, { late: overloaded, hurried: overloaded });
  node.clock.advanceNow(821);
  assertEquals([node.refused.patient, node.started], [unavailable, ["running"]]);
});

Deno.test("admission: the queue has a size limit, and is emptied when the node stops", () => {
  const node = new Node();
  for (let n = 0; n < 6; n++) node.request(`${n}`, { isOpen: true });
  assertEquals(node.refused, { 5: overloaded });
  node.admission.close();
  assertEquals([Object.keys(node.refused).length, node.clock.pendingTimers], [5, 0]);
});

Deno.test("admission: the window shrinks when latency rises, and recovers if that is the new base latency", async () => {
  const node = new Node();
  const widths: number[] = [];
  for (const latencyMs of [1, ...Array(25).fill(300)]) {
    for (let n = 0; n < 200; n++) node.request("", { isOpen: true }, { cost: 8 * 1024 });
    widths.push(node.running.length);
    node.clock.advanceNow(latencyMs);
    node.admission.close();
    await node.endAll();
  }
  assertLess(Math.min(...widths), 8);
  assert((widths.at(-1) ?? 0) > 100, `${widths}`);
});

Deno.test("admission: a request whose time runs out between two sweeps never starts", async () => {
  const node = new Node();
  node.request("running", { isOpen: true });
  node.request("hurried", { isOpen: true }, { timeoutMs: 10 });
  node.clock.advanceNow(10);
  await node.endAll();
  assertEquals([node.started, node.refused], [["running"], { hurried: overloaded }]);
});

Deno.test("admission: with distant peers, lease reads and instant refusals do not make quorum reads seem late", async () => {
  const node = new Node();
  const client = { isOpen: true };
  const demand = (consistency: "lease" | "linearizable"): Demand =>
    demandOf({ kind: "read", consistency, queries: Array(32).fill(null) }, {}) as Demand;
  for (let round = 0; round < 10; round++) {
    node.request("lease", client, demand("lease"));
    await node.endAll();
    node.admission.admit(demand("linearizable"), client, () => {}, (respond) => respond("forbidden"));
    for (let n = 0; n < 100; n++) node.request("quorum", client, demand("linearizable"));
    assertEquals(node.running.length, 100);
    node.clock.advanceNow(150);
    await node.endAll();
  }
});
