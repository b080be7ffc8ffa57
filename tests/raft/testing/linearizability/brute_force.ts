/**
 * A brute-force linearizability checker that follows the definition: it tries every subset of the unknown calls, in
 * every order. It shares no code or models with the real checker.
 *
 * @module
 */
import type { JsonValue, Operation } from "../../../../raft/testing/linearizability/mod.ts";

/**
 * Returns the possible states after a call; empty if its result is impossible. Implemented independently for each
 * object.
 */
export type Replay<State> = (state: State, operation: Operation) => readonly State[];

/** Whether some order of the calls, with any of the unknown ones left out, respects real time and replays from `initial`. */
export function isLinearizableByDefinition<State>(
  operations: readonly Operation[],
  initial: State,
  replay: Replay<State>,
): boolean {
  const left = operations.filter((operation) => operation.status !== "fail");
  const go = (remaining: readonly Operation[], placed: readonly Operation[], state: State): boolean => {
    if (remaining.every((operation) => operation.status === "unknown")) return true;
    return remaining.some((operation) => {
      // A call must not be placed after a call that was invoked after it returned.
      if (placed.some((earlier) => operation.returnLine < earlier.invokeLine)) return false;
      const others = remaining.filter((other) => other !== operation);
      return replay(state, operation).some((after) => go(others, [...placed, operation], after));
    });
  };
  return go(left, [], initial);
}

/** A register with append. */
export function replayRegister(state: string, operation: Operation): readonly string[] {
  const { f, value, result, status } = operation;
  if (f === "get") return status === "unknown" || result === state ? [state] : [];
  if (f === "put") return [String(value)];
  if (f === "delete") return [""];
  if (status === "ok" && result !== null && field(result, "old") !== state) return [];
  return [state + String(value)];
}

/** A register with versions. */
export function replayVersioned(state: string, operation: Operation): readonly string[] {
  const [held, text] = [Number(state.split(":")[0]), state.slice(state.indexOf(":") + 1)];
  const { f, value, result, status } = operation;
  if (f === "getWithVersion") {
    return status === "unknown" || (field(result, "value") === text && field(result, "version") === held)
      ? [state]
      : [];
  }
  const version = Number(field(value, "version"));
  const changed = `${version + 1}:${field(value, "value")}`;
  const outcome = status === "unknown" ? "maybe" : field(result, "outcome");
  if (outcome === "maybe") return [version === held ? changed : state];
  if (outcome === "ok") return version === held ? [changed] : [];
  if (version === held || (outcome === "noKey") !== (held === 0)) return [];
  return [state];
}

/**
 * A lock whose tokens are small integers. If no client learned which token was issued, it may be any larger one; trying
 * the next 24 covers every token that these small histories can name.
 */
export function replayLock(state: string, { f, value, result, status }: Operation): readonly string[] {
  const [held, token] = [state.startsWith("held"), Number(state.split(":")[1])];
  if (f === "acquire") {
    if (held) return status === "unknown" || result === null ? [state] : [];
    if (status !== "unknown") return Number(result) > token ? [`held:${result}`] : [];
    return Array.from({ length: 24 }, (_, count) => `held:${token + 1 + count}`);
  }
  const isHolders = held && token === value;
  if (status !== "unknown" && (result !== false) !== isHolders) return [];
  return [isHolders && f === "release" ? `free:${token}` : state];
}

/** The same lock, with a lease that may expire before any call. */
export function replayLease(state: string, operation: Operation): readonly string[] {
  const expired = state.replace("held", "free");
  return [...new Set([state, expired])].flatMap((before) => replayLock(before, operation));
}

function field(value: JsonValue, name: string): JsonValue | undefined {
  return Object.entries(value ?? {}).find(([key]) => key === name)?.[1];
}
