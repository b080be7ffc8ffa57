/**
 * Changes are logged compactly. For a Uint8Array, only the changed bytes are logged. For a
 * ReplicatedMap that moves within the state, only a reference is logged.
 */
import { assert, assertEquals } from "@std/assert";
import { CborWriter } from "../../../../raft/common/encoding/cbor_writer.ts";
import { applyPatch } from "../../../../raft/replicate/state/byte_patch.ts";
import { ReplicatedMap } from "../../../../raft/replicate/state/replicated_map.ts";
import { PlainState } from "../../../../raft/replicate/state/state.ts";
import { slow } from "../../../support/slow.ts";

type Orders = ReplicatedMap<number, string>;

interface Shop {
  shop: { title: string; orders: Orders };
  spare?: Orders | undefined;
  canvas: Uint8Array;
}

const ordersOf = (text: string): Orders => new ReplicatedMap(Array.from({ length: 100 }, (_, at) => [at, text + at]));
const initial = (): Shop => ({
  shop: { title: "a", orders: ordersOf("x".repeat(100)) },
  canvas: new Uint8Array(10_000),
});

/**
 * Runs a command on a leader, and returns the recorded changes. Also checks that a follower reaches the leader's state
 * by replaying them.
 */
function changesOf(command: (state: Shop) => unknown, state = initial()): Uint8Array {
  const [leader, follower, to] = [new PlainState(state), new PlainState(state), new CborWriter()];
  leader.run((state) => void command(state), { to, last: null, maxBytes: () => Infinity });
  assert(follower.repeat(to.view()));
  assertEquals(follower.encode(), leader.encode());
  return to.finish();
}

const commands: Readonly<Record<string, (state: Shop) => unknown>> = {
  pixel: ({ canvas }) => canvas[5000] = 7,
  corners: ({ canvas }) => canvas[0] = canvas[9999] = 7,
  replaced: (state) => state.canvas = state.canvas.with(4096, 7),
  spread: (state) => state.shop = { ...state.shop, title: "b" },
  clone: (state) => state.spare = structuredClone(state.shop.orders),
  renamed(state) {
    state.spare = state.shop.orders.set(1, "new");
    state.shop.orders = new ReplicatedMap([[1, "small"]]);
    state.spare.delete(2);
  },
  throughAnotherField(state) {
    state.spare = state.shop.orders;
    state.shop = { title: "b", orders: state.spare };
    state.spare = undefined;
  },
};

Deno.test("changes: a moved map and a changed byte take a few bytes", () => {
  for (const [name, command] of Object.entries(commands)) {
    const { length } = changesOf(command);
    assert(length < 150, `${name}: ${length} bytes`);
  }
});

slow.test("changes: a map is logged whole if another map in the state has the same digest", () => {
  const byDigest = new Map<number, Orders>();
  const padding = "x".repeat(300);
  // A search for the first collision of 32-bit digests; it takes about 100,000 steps.
  for (let key = 0;; key++) {
    const map = new ReplicatedMap([[key, String(key)]]);
    const twin = byDigest.get(map.digest);
    byDigest.set(map.digest, map);
    if (twin === undefined) continue;
    const state = { spare: twin.set(-1, padding), ...initial(), shop: { title: "a", orders: map.set(-1, padding) } };
    assert(changesOf(commands.spread!, state).length > padding.length);
    return;
  }
});

Deno.test("changes: a patch or a move that does not match the state changes nothing", () => {
  for (const command of [commands.corners!, commands.spread!]) {
    const other = new PlainState({ shop: { title: "a", orders: ordersOf("y") }, canvas: new Uint8Array(9000) });
    const before = other.encode();
    assertEquals([other.repeat(changesOf(command)), other.encode()], [false, before]);
  }
});

Deno.test("changes: a patch with a negative or fractional offset changes nothing", () => {
  for (const offset of [-1, 1.5]) {
    const target = new Uint8Array(4);
    assertEquals(
      [applyPatch(target, [0, Uint8Array.of(7), offset, Uint8Array.of(7)]), target],
      [null, new Uint8Array(4)],
    );
  }
});

Deno.test("changes: a follower repeats the reordering of an array, and distinguishes 0 from -0", () => {
  for (const list of [[1, 2, 3], [0, -0]]) {
    const [leader, follower, to] = [new PlainState(list), new PlainState(list), new CborWriter()];
    const recorder = { to, last: null, maxBytes: () => Infinity };
    leader.run((state) => void state.reverse(), recorder);
    assert(follower.repeat(to.view()));
    assertEquals(follower.encode(), new PlainState(list.toReversed()).encode());
  }
});
