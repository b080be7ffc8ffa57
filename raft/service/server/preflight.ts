/**
 * Applies a machine's `Preflight` to calls: delays or refuses those that could see expired keys, and splits costly
 * batches.
 *
 * @module
 */
import type { RaftNode } from "../../node/node.ts";
import type { Refusal } from "../replies.ts";
import { submitInParts } from "./batch_entries.ts";
import type { Served } from "./requests.ts";

/** The members of {@link Served} that run calls. */
export type Backend<Command, Result, Query, Answer> = Pick<
  Served<Command, Result, Query, Answer>,
  "submit" | "read" | "views"
>;

const withheld: Refusal = { kind: "unavailable", message: "this node is still deleting expired keys" };

/** Returns a backend that consults the machine's preflight, if it has one, about each call to `served`. */
export function withPreflight<Command, Result, Query, Answer>(
  served: Served<Command, Result, Query, Answer>,
  node: Pick<RaftNode, "readableState">,
): Backend<Command, Result, Query, Answer> {
  const { machine, views } = served;
  const withholds = (item: Command | Query | null): boolean =>
    item !== null && machine.preflight?.withholds(item, node.readableState.currentTerm) === true;
  const isTooCostly = (item: Command | Query | null): boolean =>
    item !== null && machine.preflight?.isTooCostly(item) === true;
  return {
    submit(command, entry, callback, timeoutMs) {
      const commands = command.kind === "batch" || command.kind === "plain" ? command.commands : [];
      if (commands.some(withholds) || commands.some(isTooCostly)) callback({ kind: "done", result: withheld });
      else submitInParts(served, command, entry, callback, timeoutMs);
    },
    read(queries, consistency, callback) {
      if (consistency === "stale") return served.read(queries, consistency, callback);
      // What expires during the call may be returned, so the attempts end however many keys keep expiring.
      const atMs = machine.preflight?.overdueAtMs() ?? null;
      const refuse = (): void => callback({ kind: "done", answer: withheld });
      const attempt = (): void => {
        if (queries.some(isTooCostly)) return refuse();
        served.read(queries, consistency, (outcome) => {
          if (outcome.kind !== "done") return callback(outcome);
          if (queries.some(withholds)) return refuse();
          const [{ answer }, { preflight }] = [outcome, machine];
          const isOutdated = atMs !== null && Array.isArray(answer) &&
            queries.some((query, at) => at < answer.length && preflight?.isOutdated(query, answer[at], atMs));
          if (!isOutdated) callback(outcome);
          else if (!preflight?.awaitLog(atMs, attempt)) refuse();
        });
      };
      attempt();
    },
    views: views && {
      first: async (query) => withholds(query ?? null) ? withheld : await views.first(query),
      next: (view, query) => views.next(view, query),
    },
  };
}
