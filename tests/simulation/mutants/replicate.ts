/**
 * Mistakes in how `replicate()` runs commands once, on the leader. `edited_programs.ts` finds them.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const runs = "raft/service/leader_runs.ts";
const entry = "raft/service/changes_entry.ts";
const sessions = "raft/service/sessions.ts";
const machine = "raft/replicate/object_machine.ts";

/** Each breaks another rule. */
export const replicateMutants: readonly Mutant[] = [
  {
    name: "commands-run-on-the-state-itself",
    origin: "the leader runs commands on a copy that is ahead of the log",
    file: machine,
    find: "const state = this.state.copy();",
    replace: "const state = this.state;",
    whyItMatters: "reads see what may never be committed, and changes are made twice",
  },
  {
    name: "results-not-kept",
    origin: "an entry has the result of each call, and all replicas keep it",
    file: sessions,
    find: "        this.#sessions.keep(session, serial, result);\n        return result;",
    replace: "        return result;",
    whyItMatters: "a call that is sent again counts twice",
  },
  {
    name: "entry-after-any-other",
    origin: "an entry names the one before, from whose state it was computed",
    file: sessions,
    find: "after !== this.#lastId || after === 0 || ",
    replace: "",
    // Entries are seldom lost in the middle.
    also: [{
      file: runs,
      find: "    replica.submitDecoded(entry, sessions.commandCodec.encode(entry), (outcome) => {",
      replace: `    const { clock, random } = this.#options;
    const losing = {
      submitDecoded: (_entry: unknown, _bytes: unknown, told: (outcome: Outcome<Result>) => void) =>
        void clock.after(20, () => told({ kind: "notDone", reason: "overloaded", leader: null })),
    };
    const port = random.next() < 0.02 ? losing : replica;
    port.submitDecoded(entry, sessions.commandCodec.encode(entry), (outcome) => {`,
    }],
    whyItMatters: "changes of a state that never was are made",
  },
  {
    name: "copy-before-the-log-was-applied",
    origin: "a leader copies the state after all that its log had when it began",
    file: runs,
    find: 'outcome.kind === "done" ? sessions.inner.running?.(sessions.hasOldState) : undefined',
    replace: 'outcome.kind === "done" ? early : undefined',
    also: [{
      file: runs,
      find: 'const begin = { kind: "begin", id: this.#newId() } as const;',
      replace:
        'const begin = { kind: "begin", id: this.#newId() } as const;\n    const early = sessions.inner.running?.(false);',
    }, {
      // The check of tokens waits for the same.
      file: "raft/service/access.ts",
      find: "return appliedIndex >= log.last.index || log.termAt(appliedIndex + 1) === currentTerm;",
      replace: "return appliedIndex >= 0 || log.termAt(appliedIndex + 1) === currentTerm;",
    }],
    whyItMatters: "what the former leader had acknowledged is overwritten",
  },
  {
    name: "call-with-a-result-runs-again",
    origin: "a call that has a result does not run, and one that is under way waits",
    file: runs,
    find:
      "command === null || this.#isGivenUp(place, at) ||\n        hasRun(known, place.session, place.firstSerial + at);",
    replace: "command === null;",
    also: [
      { file: runs, find: "isFull || this.#isUnderWay(place)", replace: "isFull" },
      { file: sessions, find: " || !isAsRun(this.#sessions, batches)", replace: "" },
    ],
    whyItMatters: "clients send unanswered calls again, also to the same leader",
  },
  {
    name: "leader-decides-who-has-expired",
    origin: "whether a session exists is decided by the log",
    file: entry,
    find: "if (results.length === 0) return !isAccepted(sessions, batch);",
    replace: "if (results.length === 0) return true;",
    // A leader that was replaced does not know the newest sessions.
    also: [{
      file: runs,
      find: "const results = isAccepted(known, place) ?",
      replace: "const results = isAccepted(known, place) && this.#options.random.next() > 0.02 ?",
    }],
    whyItMatters: "a client is told that its session has expired, and gives its calls up",
  },
  {
    name: "rest-of-a-large-batch-forgotten",
    origin: "a batch with too many changes is answered in parts",
    file: runs,
    find: "if (at > 0 && size.bytes + size.changes.length > thresholds.maxBytes) break;",
    replace: "if (at > 0 && size.bytes + size.changes.length > thresholds.maxBytes) { results.push(null); continue; }",
    whyItMatters: "a call is answered that has never run",
  },
  {
    name: "replaced-object-in-another-order",
    origin: "a replaced object is compared with the new one, the order of its keys, too",
    file: "raft/replicate/changes.ts",
    find: "if (isKept ? !Object.is(kept[at], key) : hasKey(old, key)) return null;",
    replace: "",
    // These clusters seldom have a leader for ten seconds, after which it compares its copy with the state.
    also: [{
      file: runs,
      find: "renewMs: { normal: 10_000, tiny: 50 }",
      replace: "renewMs: { normal: 100, tiny: 100 }",
    }],
    whyItMatters: "the next leader's commands see another order than the last one's",
  },
  {
    name: "no-snapshot-after-old-commands",
    origin: "a snapshot follows the last command that all replicas ran",
    file: sessions,
    find: "this.snapshotDue = this.#ranIndex;",
    replace: "",
    // With a short log there are snapshots all the time.
    also: [{
      file: "tests/simulation/edited_programs.ts",
      find: "maxRaftState: 200_000",
      replace: "maxRaftState: 1e9",
    }],
    whyItMatters: "a restart with an edited program runs old commands again",
  },
];
