/**
 * A cap of three admits three. All instances rush into each new room, and take a seat if their transaction finds fewer.
 *
 * @module
 */
import { collection, transact, typed } from "../../../kv/collections/mod.ts";
import { ClerkError, type KeyCalls } from "../../../kv/mod.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import type { Counters } from "../reports/counters.ts";
import { demand } from "./states.ts";

const cap = 3;

/** A room opens this often, in milliseconds. */
const roomMs = 2_500;

const seatsOf = (clerk: KeyCalls) =>
  collection(clerk, "{q}/seats", { schema: typed<{ room: number }>(), indexes: { byRoom: ["room"] } });

export class Seats {
  /** The rooms that have turned somebody away. */
  readonly #full = new Set<number>();

  async rushUntilKilled(clerk: KeyCalls): Promise<never> {
    const seats = seatsOf(clerk);
    for (;;) {
      const room = Math.floor(clerk.clock.wallMs() / roomMs) + 1;
      await sleep(clerk.clock, room * roomMs - clerk.clock.wallMs());
      try {
        const seat = await transact(clerk, async (tx) => {
          const query = { index: "byRoom", equals: [room], tx } as const;
          const taken = room % 2 === 0 ? await seats.count(query) : (await Array.fromAsync(seats.scan(query))).length;
          return taken < cap ? await seats.insert({ room }, { tx }) : null;
        });
        if (seat === null) this.#full.add(room);
      } catch (error) {
        if (!(error instanceof ClerkError && ["timeout", "unknown"].includes(error.code))) throw error;
      }
    }
  }

  async check(clerk: KeyCalls, counters: Counters): Promise<void> {
    const rooms = Map.groupBy(await Array.fromAsync(seatsOf(clerk).scan()), ({ room }) => room);
    for (const room of new Set([...rooms.keys(), ...this.#full])) {
      const taken = rooms.get(room)?.length ?? 0;
      demand(this.#full.has(room) ? taken === cap : taken <= cap, "a cap of three has not admitted three", room, taken);
    }
    counters.add("cap reached by concurrent transactions", this.#full.size);
  }
}
