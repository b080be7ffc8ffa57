/**
 * Bugs in the part of `replicate()` that runs each command only once, on the leader. The scenario "replicate" catches
 * these bugs.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const runs = "raft/service/server/speculation.ts";
const entry = "raft/service/server/changes_entry.ts";
const sessions = "raft/service/server/speculative_sessions.ts";
const machine = "raft/replicate/object_machine.ts";
const protocol = "raft/replicate/program/object_protocol.ts";

/** Each mutant breaks a different rule. */
export const replicateMutants: readonly Mutant[] = [
  {
    name: "replicate-commands-run-on-the-state-itself",
    origin: "the leader runs commands on a speculative copy of the state",
    file: machine,
    find: "const state = this.state.copy();",
    replace: "const state = this.state;",
    focus: "replicate",
    whyItMatters: "reads see uncommitted state, and changes are applied twice",
  },
  {
    name: "replicate-results-not-kept",
    origin: "an entry contains the result of each call, and all replicas keep these results",
    file: sessions,
    find: "        table.keep(session, serial, result);\n        return result;",
    replace: "        return result;",
    focus: "replicate",
    whyItMatters: "a retried call takes effect twice",
  },
  {
    name: "replicate-entry-after-any-other",
    origin: "an entry names the preceding entry, because it was computed from the state after that entry",
    file: sessions,
    find: "after !== this.#lastId || after === 0 || ",
    replace: "",
    // The bug shows only if an entry is lost while later entries are committed. That is rare, so inject such losses.
    also: [{
      file: runs,
      find: "    replica.submitDecoded(entry, sessions.commandCodec.encode(entry), (outcome) => {",
      replace: `    const { clock, random } = this.#options;
    const losing = {
      submitDecoded: (_entry: unknown, _bytes: unknown, callback: (outcome: Outcome<Result>) => void) =>
        void clock.after(20, () => callback({ kind: "notDone", reason: "overloaded", leader: null })),
    };
    const port = random.next() < 0.02 ? losing : replica;
    port.submitDecoded(entry, sessions.commandCodec.encode(entry), (outcome) => {`,
    }],
    focus: "replicate",
    whyItMatters: "changes computed from a state that never existed are applied",
  },
  {
    name: "replicate-copy-before-the-log-was-applied",
    origin: "a new leader copies the state only after it has applied the log that it inherited",
    file: runs,
    find: 'outcome.kind === "done" ? sessions.inner.running?.(sessions.hasOldState) : undefined',
    replace: 'outcome.kind === "done" ? early : undefined',
    also: [{
      file: runs,
      find: 'const begin = { kind: "begin", id: this.#newId() } as const;',
      replace:
        'const begin = { kind: "begin", id: this.#newId() } as const;\n    const early = sessions.inner.running?.(false);',
    }, {
      // The check of access tokens also waits until the inherited log is applied, so disable that wait too.
      file: "raft/service/server/access.ts",
      find: "return appliedIndex >= log.last.index || log.termAt(appliedIndex + 1) === currentTerm;",
      replace: "return appliedIndex >= 0 || log.termAt(appliedIndex + 1) === currentTerm;",
    }],
    focus: "replicate",
    whyItMatters: "writes that the former leader acknowledged are overwritten",
  },
  {
    name: "replicate-call-with-a-result-runs-again",
    origin: "a call that has a result is not run again, and a duplicate of a call in flight waits",
    file: runs,
    find:
      "command === null || this.#isAbandoned(position, at) ||\n        hasRun(known, position.session, position.firstSerial + at);",
    replace: "command === null;",
    also: [
      { file: runs, find: "isFull || this.#isInFlight(position)", replace: "isFull" },
      { file: sessions, find: " || !matchesSessions(table, batches)", replace: "" },
    ],
    focus: "replicate",
    whyItMatters: "a call runs twice when its client retries it, even with the same leader",
  },
  {
    name: "replicate-leader-decides-who-has-expired",
    origin: "whether a session exists is decided by the log",
    file: entry,
    find: "if (results.length === 0) return !isAccepted(sessions, batch);",
    replace: "if (results.length === 0) return true;",
    // Makes the leader occasionally treat a live session as expired. This imitates a deposed leader, which does not
    // know the newest sessions.
    also: [{
      file: runs,
      find: "const results = isAccepted(known, position) ?",
      replace: "const results = isAccepted(known, position) && this.#options.random.next() > 0.02 ?",
    }],
    focus: "replicate",
    whyItMatters: "a client is wrongly notified that its session has expired, and abandons its calls",
  },
  {
    name: "replicate-rest-of-a-large-batch-forgotten",
    origin: "a batch with too many changes is answered in parts",
    file: runs,
    find: "if (at > 0 && size.bytes + size.changes.length > thresholds.maxBytes) break;",
    replace: "if (at > 0 && size.bytes + size.changes.length > thresholds.maxBytes) { results.push(null); continue; }",
    focus: "replicate",
    whyItMatters: "a call that never ran gets a reply",
  },
  {
    name: "replicate-replaced-object-in-another-order",
    origin: "comparing an object with its replacement includes the order of the keys",
    file: "raft/replicate/state/changes.ts",
    find: "if (isKept ? !Object.is(kept[at], key) : hasKey(old, key)) return null;",
    replace: "",
    focus: "replicate",
    whyItMatters: "commands see a different key order after a leader change",
  },
  {
    name: "replicate-no-snapshot-after-old-commands",
    origin: "a snapshot follows the last command that all replicas ran",
    file: sessions,
    find: "this.snapshotDue = this.#ranIndex;",
    replace: "",
    focus: "replicate",
    whyItMatters: "a restart with an edited program runs old commands again",
  },
  {
    name: "replicate-batch-in-flight-runs-again",
    origin: "a batch that is sent again waits while its first copy is in flight",
    file: runs,
    find: "isFull || this.#isInFlight(position)",
    replace: "isFull",
    focus: "replicate",
    whyItMatters: "before cluster version 7, a batch runs twice in one entry",
  },
  {
    name: "replicate-split-keeps-all-commands",
    origin: "the first part of a split request must not contain the commands of the second part",
    file: runs,
    find: "    command: { ...command, commands: command.commands.slice(0, count) } as ClientCommand<Command>,\n",
    replace: "",
    focus: "replicate",
    whyItMatters: "when both parts run again, acknowledged calls run twice",
  },
  {
    name: "replicate-split-request-not-done",
    origin: "refusing the first part of a split request does not imply that the rest was refused",
    file: runs,
    find: 'callback(isRefusal(outcome) ? { kind: "unknown", reason: "timeout" } : outcome)',
    replace: "callback(outcome)",
    focus: "replicate",
    whyItMatters: "a call fails as notDone although it ran",
  },
  {
    name: "replicate-entry-with-a-duplicate-counts",
    origin: "since cluster version 7, replicas reject an entry that executes a serial number twice",
    file: sessions,
    find: "if (duplicate !== null && entry.rejectsDuplicates) return null;",
    replace: "",
    // Makes the leader produce entries with a duplicate, but only at cluster versions where correct replicas reject
    // them.
    also: [{
      file: runs,
      find: "isFull || this.#isInFlight(position)",
      replace:
        "isFull || (this.#options.replica.node.clusterVersion < deduplicationSince && this.#isInFlight(position))",
    }],
    focus: "replicate",
    whyItMatters: "a bug in the leader makes calls run twice",
  },
  {
    name: "replicate-session-keeps-two-results",
    origin: "a session has one result for each serial number",
    file: "raft/service/session_table.ts",
    find: "if (this.#serial === serial) return;",
    replace: "",
    // Stores each result twice. This imitates an entry that contains the same call twice, as the old release 13b5482
    // could write.
    also: [{
      file: sessions,
      find: "        if (result === null) return session.find(serial) ?? null;",
      replace:
        "        if (result === null) return session.find(serial) ?? null;\n        session.keep(serial, result);",
    }],
    focus: "replicate",
    whyItMatters: "the snapshot is corrupt or never ends",
  },
  {
    name: "replicate-error-messages-have-no-size",
    origin: "error messages count towards the size of an entry",
    file: protocol,
    find: '3 * (result.message.length + String(result.code ?? "").length)',
    replace: "0",
    // The details of an error repeat its message, so their size alone would keep the entry small enough.
    also: [{ file: protocol, find: " + (result.details?.length ?? 0)", replace: "" }],
    focus: "replicate",
    whyItMatters: "calls that throw make an entry too large, and all calls in it are refused",
  },
  {
    name: "replicate-error-message-cut-anywhere",
    origin: "an error message is truncated at a code point boundary and made well-formed",
    file: protocol,
    find: "return truncatedMessageOf(error, maxMessageLength)",
    replace:
      "try { return String(error instanceof Error ? error.message : error).slice(0, maxMessageLength); } catch {}\n" +
      "  return truncatedMessageOf(error, maxMessageLength)",
    focus: "replicate",
    whyItMatters: "an error with emoji cannot be encoded, and stops the leader",
  },
  {
    name: "replicate-unencodable-reply-stops-node",
    origin: "a reply that cannot be encoded fails only its request",
    file: "raft/wire/rpc_server.ts",
    find: "      const failure = this.#reportFailure(request, error);\n",
    replace:
      '      if ((error as Error).name === "CborError") throw error;\n      const failure = this.#reportFailure(request, error);\n',
    // Produces a reply that cannot be encoded. On its own, this edit violates the check "connect" but stops no node.
    also: [{
      file: "raft/replicate/feed/feed_protocol.ts",
      find: "to.array(2 * answer.changes.length);",
      replace: "to.array(answer.changes.length > 2 ? 70_000 : 2 * answer.changes.length);",
    }, {
      // Also removes the request handler's own `catch`, which would otherwise keep the node running.
      file: "raft/service/server/requests.ts",
      find: "    } catch (error) {\n      respond(failWith(error));",
      replace: "    } catch (error) {\n      throw error;",
    }],
    focus: "replicate",
    provokes: ["node-failure"],
    whyItMatters: "a single read request stops every node that receives it",
  },
];
