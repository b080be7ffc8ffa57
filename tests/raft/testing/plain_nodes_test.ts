/** `testMachine` with the machine of a `ReplicatedStateMachine`. */
import { assertRejects } from "@std/assert";
import { Service } from "../../../raft/mod.ts";
import { MachineTestError, testMachine } from "../../../raft/testing/mod.ts";
import { slow } from "../../support/slow.ts";

class Sum {
  total = 0;

  apply(amount) {
    this.total += amount;
  }
  snapshot() {
    const bytes = new TextEncoder().encode(JSON.stringify(this.total));
    return { chunks: () => ReadableStream.from([bytes]), release() {} };
  }
  async restore(chunks) {
    this.total = await new Response(ReadableStream.from(chunks)).json();
  }
}

const run = (members, options = {}) =>
  testMachine({ machine: () => Object.assign(new Sum(), members), command: () => 1, seeds: 1, ...options });

slow.test("testMachine: a correct StateMachine passes, also one that waits and is durable", async () => {
  await run({});
  await run({ durable: { position: () => null, commit: () => Promise.resolve(), reset() {} } });
});

slow.test("testMachine: the faults of a StateMachine are named", async () => {
  let shared = 0;
  await assertRejects(() => run({ apply: () => Promise.resolve(shared++) }), MachineTestError, "different state");
  await assertRejects(() => run({ async restore() {} }, { seeds: 5 }), MachineTestError, "missing from snapshots");
  await assertRejects(() => run({}, { invariant: ({ total }) => total < 9 }), MachineTestError, "does not hold");
  await assertRejects(() => run({}, { command: () => 1n }), MachineTestError, '"1n" was refused');
  await assertRejects(() => run({ apply: () => new Promise(() => {}) }), MachineTestError, "real I/O");
});

Deno.test("a Service says which interface it needs", async () => {
  await assertRejects(() => Service.start(new Sum(), {}), TypeError, "needs a ServedMachine");
});
