/**
 * A write in a client session changes the state at most once, however often retries put it into the log, alone or in a
 * batch.
 *
 * @module
 */
import type { Outcome } from "../../../kv/state/store.ts";
import type { Execution, Invariant } from "./invariant.ts";

interface First {
  readonly index: number;
  readonly answer: string;
}

/** One operation of a session's command, and its result (null if the session has discarded the result). */
interface Write {
  readonly key: string;
  readonly outcome: Outcome | null;
}

function writesOf({ command, result }: Execution): Write[] {
  if (command.kind !== "batch" || result.kind !== "results") return [];
  const { session, firstSerial } = command;
  return command.commands.flatMap((operation, at) =>
    operation === null ? [] : [{ key: `${session}.${firstSerial + at}`, outcome: result.results[at] ?? null }]
  );
}

/** `onRepeat` is called for each duplicate write that was answered with the original result. */
export function exactlyOnce(onRepeat: () => void): Invariant {
  const firsts = new Map<string, First>();
  const repeats = new Set<number>();
  return {
    name: "exactly-once",
    executed(execution) {
      const { replica, context, hashBefore, hashAfter } = execution;
      let isAllRepeated = true;
      const writes = writesOf(execution);
      for (const { key, outcome } of writes) {
        const first = firsts.get(key);
        const answer = outcome === null ? null : JSON.stringify(outcome);
        if (first === undefined || first.index >= context.index) {
          isAllRepeated = false;
          if (answer !== null) firsts.set(key, { index: context.index, answer });
        } else if (answer !== null) {
          if (answer !== first.answer) {
            return `${replica} answers write ${key} with ${answer}, but the first answer was ${first.answer}`;
          }
          if (!repeats.has(context.index)) onRepeat();
          repeats.add(context.index);
        }
      }
      if (!isAllRepeated || writes.length === 0) return null;
      if (hashBefore === null || hashBefore === hashAfter) return null;
      return `${replica} executes a write at ${context.index} that it has executed before`;
    },
  };
}
