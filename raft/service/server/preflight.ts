/**
 * Applies a machine's `Preflight` to calls: refuses those that could see expired keys, and splits costly batches.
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
  node: Pick<RaftNode, "readableState" | "appliedIndex" | "isClockChecked">,
): Backend<Command, Result, Query, Answer> {
  const { machine, views } = served;
  const withholds = (item: Command | Query | null): boolean =>
    item !== null && machine.preflight?.withholds(item, node.readableState.currentTerm) === true;
  return {
    submit(command, entry, callback, timeoutMs) {
      const commands = command.kind === "batch" || command.kind === "plain" ? command.commands : [];
      if (commands.some(withholds)) callback({ kind: "done", result: withheld });
      else submitInParts(served, command, entry, callback, timeoutMs);
    },
    read(queries, consistency, callback) {
      const { role, log } = node.readableState;
      if (role === "leader" && node.appliedIndex === log.last.index && node.isClockChecked) {
        machine.preflight?.noteIdle();
      }
      served.read(queries, consistency, (outcome) => {
        const isWithheld = outcome.kind === "done" && consistency !== "stale" && queries.some(withholds);
        callback(isWithheld ? { kind: "done", answer: withheld } : outcome);
      });
    },
    views: views && {
      first: async (query) => withholds(query ?? null) ? withheld : await views.first(query),
      next: (view, query) => views.next(view, query),
    },
  };
}
