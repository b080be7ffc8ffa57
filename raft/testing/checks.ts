/**
 * The run-time checks of the simulator's options. A misspelled fault or invariant would let a test pass unchecked.
 *
 * @module
 */
import { type Kind, OptionsCheck } from "../common/arguments.ts";

const checkOf = (kinds: Readonly<Record<string, Kind>>): OptionsCheck<unknown> =>
  new OptionsCheck<Record<string, unknown>>(TypeError, kinds);

const network = checkOf({
  latency: "unchecked",
  bytesPerSecond: "number",
  framing: "boolean",
  socketBufferBytes: "number",
  fragmentProbability: "number",
  connectRetryMs: "number",
  connectTimeoutMs: "number",
});
const disk = checkOf({
  cached: "unchecked",
  read: "unchecked",
  sync: "unchecked",
  capacityBytes: "number",
  isShared: "boolean",
});
const cost = checkOf({ unitMs: "number", maxTurnUnits: "number" });

/** One check for each type of options. */
export const checks = {
  network,
  disk,
  simulation: checkOf({ seed: "unchecked", network, disk, cost, record: "boolean", guard: "boolean" }),
  machine: checkOf({ clockRate: "number", wallOffsetMs: "number", disk }),
  run: checkOf({ timeoutMs: "number" }),
  kill: checkOf({ kind: ["process", "power"], disk: "unchecked" }),
  trace: checkOf({ record: "boolean" }),
  time: checkOf({ rate: "number", wallOffsetMs: "number" }),
  fault: checkOf({
    operation: "unchecked",
    effect: "unchecked",
    name: "unchecked",
    skip: "number",
    times: "number",
    probability: "number",
    code: "string",
  }),
  test: checkOf({
    seeds: "number",
    firstSeed: "number",
    machine: "unchecked",
    previous: "object",
    command: "function",
    invariant: "function",
  }),
} as const;
