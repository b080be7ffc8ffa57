/**
 * Applies a machine's `Preflight` to calls: delays or refuses those that could see expired keys, and splits costly
 * batches.
 *
 * @module
 */
import type { RaftNode } from "../../../node/node.ts";
import type { Refusal } from "../../../wire/reply.ts";
import { submitInParts } from "./batch_entries.ts";
import type { Served } from "./requests.ts";

/** The members of {@link Served} that run calls. */
export type Backend<Command, Result, Query, Answer> = Pick<
  Served<Command, Result, Query, Answer>,
  "submit" | "read" | "views"
>;

const withheld: Refusal = { kind: "unavailable", message: "this node is still deleting expired keys" };

/**
 * After the log has stalled for this many milliseconds, reads go by the clock. A slow disk may still commit a renewal,
 * so it gets the default timeout of a call.
 */
const stalledMs = { fullDisk: 1_000, other: 10_000 } as const;

/** Returns a backend that consults the machine's preflight, if it has one, about each call to `served`. */
export function withPreflight<Command, Result, Query, Answer>(
  served: Served<Command, Result, Query, Answer>,
  node: Pick<RaftNode, "readableState" | "isClockChecked" | "isDiskFull">,
): Backend<Command, Result, Query, Answer> {
  const { machine, views } = served;
  const withholds = (item: Command | Query | null): boolean =>
    item !== null && machine.preflight?.withholds(item, node.readableState.currentTerm) === true;
  const isTooCostly = (item: Command | Query | null): boolean =>
    item !== null && machine.preflight?.isTooCostly(item) === true;
  /** Replaces the answers that show what had expired by `atMs`. */
  const byClock = (queries: readonly Query[], answers: readonly Answer[], atMs: number): Answer[] => {
    const { preflight, protocol: { answer: shape } } = machine;
    const results: Answer[] = [];
    for (const [at, old] of answers.entries()) {
      const query = queries[at] as Query;
      const answer = preflight?.isOutdated(query, old, atMs) ? preflight.answerAt(query, atMs) ?? old : old;
      results.push(answer);
      // The reply may be full now. The client sends the other queries again.
      if ((shape.bytesOf?.(answer) ?? 0) > (shape.bytesOf?.(old) ?? 0)) break;
    }
    return results;
  };
  return {
    submit(command, entry, callback, timeoutMs) {
      const commands = command.kind === "batch" || command.kind === "plain" ? command.commands : [];
      const { preflight } = machine;
      const { currentTerm } = node.readableState;
      for (const one of commands) {
        const isWithheld = one !== null && (preflight?.withholds(one, currentTerm) || preflight?.isTooCostly(one));
        if (isWithheld) return callback({ kind: "done", result: withheld });
      }
      submitInParts(served, command, entry, callback, timeoutMs);
    },
    read(queries, consistency, callback) {
      const isStale = consistency === "stale";
      const refuse = (): void => callback({ kind: "done", answer: withheld });
      const attempt = (firstAtMs: number | null): void => {
        if (!isStale && queries.some(isTooCostly)) return refuse();
        served.read(queries, consistency, (outcome) => {
          if (outcome.kind !== "done") return callback(outcome);
          if (!isStale && queries.some(withholds)) return refuse();
          const { answer } = outcome;
          const { preflight } = machine;
          // Only now has the node applied the log. What expires after the first attempt may be returned, so the
          // attempts end however many keys keep expiring.
          const atMs = firstAtMs ?? preflight?.overdueAtMs() ?? null;
          const isOutdated = atMs !== null && Array.isArray(answer) &&
            queries.some((query, at) => at < answer.length && preflight?.isOutdated(query, answer[at], atMs));
          if (!isOutdated || preflight === undefined) return callback(outcome);
          if (!isStale) {
            // After an outage the log is far behind, but about to advance. So only a full disk saves the first wait.
            const isStalled = node.isDiskFull
              ? preflight.isStalledFor(stalledMs.fullDisk)
              : firstAtMs !== null && preflight.isStalledFor(stalledMs.other);
            if (!isStalled) return preflight.awaitLog(atMs, () => attempt(atMs));
            if (!node.isClockChecked || queries.some((query) => preflight.isTooCostly(query, atMs))) return refuse();
          }
          callback({ kind: "done", answer: byClock(queries, answer, atMs) });
        });
      };
      attempt(null);
    },
    views: views && {
      first: async (query) => withholds(query ?? null) ? withheld : await views.first(query),
      next: (view, query) => views.next(view, query),
    },
  };
}
