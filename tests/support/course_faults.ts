/**
 * The two unreliable networks in the tests of MIT 6.5840 ("the course"), as faults of the simulated network.
 *
 * @module
 */
import type { FrameFaults } from "../../raft/testing/frame_faults.ts";

/**
 * The course's `Reliable(false)`: every request is delayed by 0 to 26 ms, and 10 % of requests and 10 % of replies are
 * lost.
 */
export const courseUnreliable: FrameFaults = {
  request: { drop: 0.1, delay: { probability: 1, minMs: 0, spreadMs: 27 } },
  reply: { drop: 0.1 },
};

/**
 * The course's `LongReordering(true)`: two thirds of the replies are delayed by 200 to 2200 ms, most of them by less
 * than 1200 ms.
 */
export const courseLongReordering: FrameFaults = {
  reply: { delay: { probability: 2 / 3, minMs: 200, spreadMs: 2000, shape: "low" } },
};

/** Combines two sets of faults. The second takes precedence. */
export function mergeFaults(first: FrameFaults, second: FrameFaults): FrameFaults {
  return {
    request: { ...first.request, ...second.request },
    reply: { ...first.reply, ...second.reply },
  };
}
