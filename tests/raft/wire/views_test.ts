/** The limits on the snapshots that a server holds for its clients, and the release of these snapshots. */
import { assert, assertEquals } from "@std/assert";
import type { Refusal } from "../../../raft/wire/reply.ts";
import { type ViewChunk, Views } from "../../../raft/wire/views.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import { seededRandom } from "../../support/seeded_random.ts";

const mebibyte = 2 ** 20;
const chunk = new Uint8Array(256 * 1024);
const client = { isOpen: true };
const gone = "this server no longer holds this snapshot; start over";

async function* endless(): AsyncGenerator<Uint8Array> {
  for (;;) yield chunk;
}

/** `snapshots.held` counts the snapshots that have been taken and not released. */
function setUp(chunks = endless): { views: Views<string>; clock: ManualClock; snapshots: { held: number } } {
  const [clock, snapshots] = [new ManualClock(), { held: 0 }];
  const views = new Views<string>({
    clock,
    random: { next: seededRandom(1) },
    take() {
      snapshots.held++;
      return { header: new Uint8Array(), source: { chunks, release: () => void snapshots.held-- } };
    },
  });
  return { views, clock, snapshots };
}

function idOf(reply: ViewChunk | Refusal): number {
  assert("view" in reply, "the request was refused");
  return reply.view;
}

function assertRefused(reply: ViewChunk | Refusal, message: string): void {
  // Check this first. If the reply were a chunk, `assertEquals` would take minutes to compute its diff.
  assert("kind" in reply, "the request was served");
  assertEquals(reply, { kind: "unavailable", message });
}

Deno.test("views: a fifth snapshot is refused until an earlier one expires", async () => {
  const { views, clock, snapshots } = setUp();
  for (let count = 0; count < 4; count++) idOf(await views.first(undefined, client));
  const message = "this server already holds 4 snapshots or partial copies for other clients";
  assertRefused(await views.first(undefined, client), message);
  assertEquals(snapshots.held, 4);
  clock.advanceNow(30_000);
  idOf(await views.first(undefined, client));
  assertEquals(snapshots.held, 1);
});

Deno.test("views: a snapshot expires 30 s after its last request", async () => {
  const { views, clock, snapshots } = setUp();
  const view = idOf(await views.first(undefined, client));
  for (let request = 0; request < 2; request++) {
    clock.advanceNow(29_999);
    idOf(await views.next(view, undefined));
  }
  clock.advanceNow(30_000);
  assertRefused(await views.next(view, undefined), gone);
  assertEquals(snapshots.held, 0);
});

Deno.test("views: a request for a partial snapshot cannot fetch the next chunk of a full snapshot", async () => {
  const { views } = setUp();
  const view = idOf(await views.first(undefined, client));
  assertRefused(await views.next(view, "prefix"), gone.replace("snapshot", "partial copy"));
  assertEquals(idOf(await views.next(view, undefined)), view);
});

Deno.test("views: a state that cannot be encoded is refused, and its snapshot is released", async () => {
  const { views, clock, snapshots } = setUp(async function* () {
    yield chunk;
    throw new Error("out of memory");
  });
  const view = idOf(await views.first(undefined, client));
  const message = "cannot encode the state: out of memory";
  assertRefused(await views.next(view, undefined), message);
  assertEquals([snapshots.held, clock.pendingTimers], [0, 0]);
});

Deno.test("views: close releases all snapshots and timers", async () => {
  const { views, clock, snapshots } = setUp();
  const view = idOf(await views.first(undefined, client));
  idOf(await views.first("prefix", client));
  views.close();
  assertEquals([snapshots.held, clock.pendingTimers], [0, 0]);
  assertRefused(await views.next(view, undefined), gone);
});

Deno.test("views: the snapshots of closed connections make way, and those of open ones stay", async () => {
  const { views, snapshots } = setUp();
  const kept = idOf(await views.first(undefined, client));
  const leaving = { isOpen: true };
  for (let count = 0; count < 3; count++) idOf(await views.first("prefix", leaving));
  leaving.isOpen = false;
  idOf(await views.first(undefined, client));
  assertEquals(snapshots.held, 2);
  assertEquals(idOf(await views.next(kept, undefined)), kept);
});

/** The state takes 8 of 10 MiB, unless a test changes that. */
function setUpFull() {
  const [clock, state] = [new ManualClock(), { stateBytes: 8 * mebibyte, replacedBytes: 0, isRestoring: false }];
  const views = new Views<string>({
    clock,
    random: { next: seededRandom(1) },
    take: () => ({ header: new Uint8Array(), source: { chunks: endless, release() {} } }),
    memory: { capacityBytes: 10 * mebibyte, measure: () => state, isRestoring: () => state.isRestoring },
  });
  const open = async () => idOf(await views.first(undefined, client));
  const survives = async (view: number) => {
    clock.advanceNow(100);
    return "view" in await views.next(view, undefined);
  };
  return { clock, state, open, survives };
}

Deno.test("views: if two do not fit together, only the one that keeps more ends", async () => {
  const { state, open, survives } = setUpFull();
  const older = await open();
  state.replacedBytes += mebibyte;
  const newer = await open();
  assert(await survives(older));
  state.replacedBytes += 0.75 * mebibyte;
  assertEquals([await survives(older), await survives(newer)], [false, true]);
});

Deno.test("views: what a view has sent no longer counts", async () => {
  const { state, open, survives } = setUpFull();
  const view = await open();
  for (let count = 0; count < 24; count++) assert(await survives(view));
  state.replacedBytes += 8 * mebibyte;
  assert(await survives(view));
});

Deno.test("views: a state above the capacity can be read while a little of it changes", async () => {
  const { state, open, survives } = setUpFull();
  state.stateBytes = 16 * mebibyte;
  const view = await open();
  state.replacedBytes += mebibyte;
  assert(await survives(view));
});

Deno.test("views: a restore ends a view only if two states do not fit", async () => {
  for (const mebibytes of [4, 8]) {
    const { state, open, survives } = setUpFull();
    state.stateBytes = mebibytes * mebibyte;
    const view = await open();
    Object.assign(state, { stateBytes: 0, isRestoring: true });
    assertEquals(await survives(view), mebibytes === 4);
  }
});

Deno.test("views: the checks of memory stop when they end the last view", async () => {
  const { clock, state, open, survives } = setUpFull();
  const view = await open();
  state.replacedBytes += 8 * mebibyte;
  assertEquals(await survives(view), false);
  assertEquals(clock.pendingTimers, 0);
});
