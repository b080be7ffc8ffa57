/** The swarm draws its rare plans often enough. */
import { assert } from "@std/assert";
import { electionTimeoutMs } from "../../../raft/node/contracts/timing.ts";
import { SeededRandom } from "../../../raft/testing/mod.ts";
import { drawRun } from "./focused_plans.ts";

Deno.test("random plans include short log segments, high-latency links and runs with a focus", () => {
  const plans = Array.from({ length: 400 }, (_, seed) => drawRun(new SeededRandom(seed).stream("plan"), 100_000));
  const short = plans.filter(({ walLimits }) => walLimits.segmentBytes !== undefined);
  const long = plans.filter(({ latency }) => latency !== null);
  const tails = plans.filter(({ faults }) => faults.staleTails >= 30);
  for (const [{ length }, min, max] of [[short, 90, 150], [long, 1, 20], [tails, 1, 20]] as const) {
    assert(length >= min && length <= max, `${length} of 400`);
  }
  for (const { latency, timing, bytesPerSecond } of long) {
    assert((latency?.maxMs ?? 0) < electionTimeoutMs(timing) / 9 || bytesPerSecond < Infinity);
  }
});
