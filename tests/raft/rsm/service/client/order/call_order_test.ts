/** The search for blockers, against a comparison of all pairs. */
import { assert, assertEquals } from "@std/assert";
import { CallOrder, type Place } from "../../../../../../raft/rsm/service/client/order/call_order.ts";
import { Claim } from "../../../../../../raft/rsm/service/client/order/claims.ts";
import { Simulation } from "../../../../../../raft/testing/mod.ts";

const keys = ["a", "b", "c", "d", "e"];

function covered(claim: Claim): string[] {
  if (claim.kind === "range") return keys.filter((key) => claim.contains(key));
  return [claim.kind === "name" ? `name ${claim.key}` : claim.key];
}

function conflict(later: Place, earlier: Place): boolean {
  return later.claims.some((a) =>
    earlier.claims.some((b) => {
      if (a.kind === "key" && b.access === "scan") return false;
      const modes = [a.access, b.access];
      const excludes = modes.includes("write") || modes.every((mode) => mode === "get");
      return excludes && covered(a).some((key) => covered(b).includes(key));
    })
  );
}

Deno.test("call order: a place is blocked exactly while an earlier one conflicts with it, whichever ends first", () => {
  using simulation = new Simulation({ seed: 1 });
  const { random } = simulation.process("client").start();
  const below = (count: number): number => Math.floor(random.next() * count);
  const pick = <Item>(items: readonly Item[]): Item => items[below(items.length)] as Item;
  const newClaim = (): Claim => {
    const at = below(keys.length);
    const key = keys[at] as string;
    if (below(5) === 0) return new Claim(pick(["read", "scan", "write"]), "range", key, keys[at + 1 + below(3)]);
    return new Claim(pick(["read", "write"]), pick(["key", "key", "name"]), key);
  };
  const order = new CallOrder();
  const places: Place[] = [];
  for (let step = 0; step < 2_000; step++) {
    if (below(12) < places.length) places.splice(below(places.length), 1)[0]?.[Symbol.dispose]();
    else if (below(3) === 0) places.push(order.take([new Claim("get", "key", pick(keys))]));
    else places.push(order.take(Array.from({ length: 1 + below(2) }, newClaim)));
    for (const [at, place] of places.entries()) {
      const blockers = places.slice(0, at).filter((other) => conflict(place, other));
      const found = order.blockerOf(place, () => false);
      assert(found === null ? blockers.length === 0 : blockers.includes(found), `step ${step}`);
    }
  }
  for (const place of places) place[Symbol.dispose]();
  assert(order.isIdle);
});

Deno.test("call order: a range does not visit every key of a burst of writes", () => {
  const order = new CallOrder();
  for (let at = 0; at < 1_000; at++) order.take([new Claim("write", "key", `k${at}`)]);
  for (const [from, until] of [["", undefined], ["k0", "k1"]] as const) {
    let visits = 0;
    const range = new Claim("read", "range", from, until);
    range.contains = (key) => ++visits > 0 && Claim.prototype.contains.call(range, key);
    using place = order.take([range]);
    assert(order.blockerOf(place, () => ++visits < 0) !== null);
    assert(visits < 10, `${visits} visits from "${from}"`);
  }
});

Deno.test("call order: each call of a burst searches for its blocker only a few times", () => {
  const count = 6_000;
  const bursts: Record<string, (at: number) => Claim> = {
    "one key": () => new Claim("write", "key", "k"),
    "reads between writes": (at) => new Claim(at % 1_000 === 0 ? "write" : "read", "key", "k"),
    "writes before a range": (at) =>
      at < count - 1 ? new Claim("write", "key", `k${at}`) : new Claim("read", "range", ""),
    "more ranges than are listed": (at) => new Claim(at === 0 ? "write" : "read", "range", ""),
  };
  for (const [name, claimAt] of Object.entries(bursts)) {
    const order = new CallOrder();
    const clear: Place[] = [];
    let searches = 0;
    for (let at = 0; at < count; at++) {
      const place = order.take([claimAt(at)], true);
      const wake = (): void => {
        searches++;
        const blocker = order.blockerOf(place, () => false);
        if (blocker === null) clear.push(place);
        else order.wait(place, blocker);
      };
      place.occupant = { isQuery: false, wake };
      wake();
    }
    for (const place of clear) place[Symbol.dispose]();
    assertEquals(clear.length, count, name);
    assert(searches <= 2 * count, `${name}: ${searches} searches`);
  }
});

Deno.test("call order: a range that reads visits no key of a burst of reads", () => {
  const order = new CallOrder();
  let visits = 0;
  order.take([new Claim("write", "key", "other")]);
  for (let at = 0; at < 1_000; at++) {
    const get = () => {
      visits++;
      return "get";
    };
    order.take([Object.defineProperty(new Claim("get", "key", `k${at}`), "access", { get })]);
  }
  visits = 0;
  const place = order.take([new Claim("read", "range", "k", "l")]);
  assertEquals([place.isClear, order.nearestWrittenKey(place, false), visits], [true, null, 0]);
});

Deno.test("call order: the search for a waiting query visits a call of many steps once", () => {
  const order = new CallOrder();
  const first = order.take([new Claim("write", "key", "k")]);
  let visits = 0;
  const occupant = {
    get isQuery(): boolean {
      visits++;
      return false;
    },
    wake(): void {},
  };
  for (let call = 0, blocker = first; call < 5; call++) {
    const whole = order.take([new Claim("write", "range", "")]);
    for (let shard = 0; shard < 4; shard++) {
      const step = order.placeWithin(whole) as Place;
      step.occupant = occupant;
      order.wait(step, blocker);
    }
    blocker = whole;
  }
  assertEquals([order.holdsBackQuery(first), visits], [false, 20]);
});

Deno.test("call order: beyond 1,024 ranges of commands, calls on any key wait until a range has ended", () => {
  const order = new CallOrder();
  const ranges = Array.from({ length: 1_024 }, () => order.take([new Claim("read", "range", "a", "b")]));
  const write = order.take([new Claim("write", "key", "other")]);
  assertEquals([ranges.at(-1)?.isClear, write.isClear], [true, false]);
  ranges[0]?.[Symbol.dispose]();
  assert(write.isClear);
});

Deno.test("call order: no number of scans holds back the write of a key", () => {
  const order = new CallOrder();
  for (let at = 0; at < 2_000; at++) order.take([new Claim("scan", "range", "a", "b")]);
  assert(order.take([new Claim("write", "key", "a1")]).isClear);
});
