/** Invalid options of `replicate`, and commands that exceed a limit or break a rule. */
import { assertEquals, assertRejects, assertStringIncludes, assertThrows } from "@std/assert";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { ShapeError } from "../../../raft/common/encoding/fields.ts";
import { encodeCopy } from "../../../raft/replicate/state/codec.ts";
import { ObjectMachine } from "../../../raft/replicate/object_machine.ts";
import { errorFrom } from "../../../raft/replicate/program/error_details.ts";
import type { ObjectResult } from "../../../raft/replicate/program/object_protocol.ts";
import { replicate } from "../../../raft/replicate/replicate.ts";
import { ReplicatedMap } from "../../../raft/replicate/state/replicated_map.ts";
import { StateError } from "../../../raft/replicate/state/copy.ts";
import { PlainState } from "../../../raft/replicate/state/state.ts";
import { Simulation } from "../../../raft/testing/mod.ts";

interface State {
  count: number;
  map: Map<string, number>;
  large: ReplicatedMap<number, string>;
}

const context = { sequence: 1, clusterTimeMs: 0 };
const call = { kind: "call", name: "command", argument: encodeCopy(undefined) } as const;

function initialized(commands: Record<string, (state: State) => void>): ObjectMachine<State> {
  const machine = new ObjectMachine<State>({ count: 0, map: new Map(), large: new ReplicatedMap() }, commands);
  machine.apply({ kind: "initialize", state: machine.state.encode() }, context);
  return machine;
}

/**
 * Runs a command as the leader does. The command changes the state and then calls `action`. Asserts that the command
 * fails without any effect.
 */
function assertFails(action: (state: State) => void, kind: ObjectResult["kind"], text: string): ObjectResult {
  const running = initialized({
    command(state) {
      state.count++;
      action(state);
    },
  }).running(false);
  const [digest, changes] = [running.digest(), new CborWriter()];
  const result = running.run(call, context, changes);
  assertEquals(result.kind, kind);
  assertStringIncludes("message" in result ? result.message : "", text);
  assertEquals([running.digest(), changes.length], [digest, 0]);
  return result;
}

Deno.test("replicate: `state` must be a function that returns an object, and `commands` an object", async () => {
  using simulation = new Simulation({ seed: 1 });
  const node = { id: "n1", listen: "127.0.0.1:7001", dataDir: "/data", platform: simulation.process("n1").start() };
  const start = (state: unknown, commands: unknown) => replicate({ ...node, state, commands } as never);
  await simulation.run(async () => {
    await assertRejects(() => start({}, {}), StateError, "`state` must be a function");
    await assertRejects(() => start(() => ({}), undefined), StateError, "`commands` an object");
    await assertRejects(() => start(() => ({}), null), StateError, "`commands` an object");
    await assertRejects(() => start(() => 5, {}), StateError, "must be an object");
  });
});

Deno.test("commands: a command fails cleanly even if the thrown value has no string form, or its `code` getter throws", () => {
  assertFails(
    () => {
      throw Object.create(null);
    },
    "threw",
    "cannot be converted to text",
  );
  const error = Object.defineProperty(new Error("sold out"), "code", {
    get() {
      throw new Error("no code");
    },
  });
  const throwError = (): never => {
    throw error;
  };
  const { details, ...result } = assertFails(throwError, "threw", "sold out");
  assertEquals(result, { kind: "threw", message: "sold out" });
  const { message, code } = errorFrom(details);
  assertEquals([message, code], ["sold out", undefined]);
});

Deno.test("commands: setting a property on a Map is rejected, and so is changing the Map through Map.prototype", () => {
  assertFails(({ map }) => Object.assign(map, { a: 1 }), "wrong", "Cannot set the property a of state.map");
  assertFails(({ map }) => Map.prototype.set.call(map, "a", 1), "wrong", "Cannot change state.map with a method");
});

Deno.test("commands: at most 30,000 entries of a ReplicatedMap can change at once", () => {
  const other = new ReplicatedMap<number, string>();
  for (let key = 0; key <= 30_000; key++) other.set(key, "");
  assertFails(({ large }) => large.assign(other), "wrong", "30000 entries of a ReplicatedMap at once, not 30001");
});

Deno.test("commands: a ReplicatedMap that is put into the state is limited in bytes", () => {
  const other = new ReplicatedMap<number, string>();
  for (let key = 0; key < 2; key++) other.set(key, "x".repeat(600_000));
  assertFails((state) => state.large = other, "wrong", "A ReplicatedMap that a command puts into the state");
});

Deno.test("commands in the log: an unknown command throws, and an async command fails without effect", () => {
  const machine = initialized({ later: (state) => Promise.resolve(state.count++) });
  const digest = machine.digest();
  assertThrows(() => machine.apply(call, context), ShapeError, 'has no command "command"; it has later');
  const result = machine.apply({ ...call, name: "later" }, context);
  assertEquals(result.kind, "wrong");
  assertStringIncludes("message" in result ? result.message : "", "cannot be async");
  assertEquals(machine.digest(), digest);
});

Deno.test("state: inspecting a proxy after its command shows the error instead of throwing it", () => {
  let leaked: object = {};
  new PlainState({ list: [1] }).run((state) => void (leaked = state));
  const { message } = assertThrows(() => Object.keys(leaked), StateError);
  assertEquals(Deno.inspect(leaked), `[${message}]`);
});

Deno.test("replicate: a batch whose results exceed the size of an entry is split, and each call runs once", async () => {
  using simulation = new Simulation({ seed: 1 });
  const listen = "127.0.0.1:7001";
  await simulation.run(async () => {
    await using app = await replicate({
      id: "n1",
      listen,
      peers: { n1: listen },
      dataDir: "/data",
      platform: simulation.process("n1").start(),
      state: () => ({ count: 0 }),
      commands: { next: (state) => ({ count: ++state.count, padding: new Uint8Array(150_000) }) },
    });
    await app.call.next();
    const results = await Promise.all(Array.from({ length: 4 }, () => app.call.next()));
    assertEquals(results.map(({ count }) => count), [2, 3, 4, 5]);
    assertEquals(await app.read(({ count }) => count), 5);
  });
});
