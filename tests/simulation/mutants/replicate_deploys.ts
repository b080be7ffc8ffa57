/**
 * Bugs in the versions, timers, effects and idempotency keys of `replicate()`. The scenario "deploys" catches them.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const copy = "raft/replicate/speculative_object.ts";
const program = "raft/replicate/program/program.ts";
const schedule = "raft/replicate/jobs/schedule.ts";
const scheduler = "raft/replicate/scheduler.ts";
const effects = "raft/replicate/jobs/effects.ts";
const machine = "raft/replicate/object_machine.ts";

const mutants: readonly Omit<Mutant, "focus">[] = [
  {
    name: "deploys-old-program-runs-commands",
    origin: "a program that is older than the state runs no commands",
    file: program,
    find: "if (stored > this.version) {",
    replace: "if (stored > Infinity) {",
    whyItMatters: "an old node writes records of the old form into a migrated state",
  },
  {
    name: "deploys-version-not-stored-with-migration",
    origin: "the changes of a migration and the new version are one entry",
    file: copy,
    find: "if (!hasMore) system.setNumber(versionCounter, step.version);",
    replace: 'if (!hasMore && system.count("r") === 0) system.setNumber(versionCounter, step.version);',
    whyItMatters: "the next leader migrates the state again",
  },
  {
    name: "deploys-failed-migration-ignored",
    origin: "a program whose migration has failed runs no commands",
    file: copy,
    find: 'if (result.kind !== "done") return `cannot ${work}: ${result.message}`;',
    replace: 'if (result.kind !== "done") system.setNumber(versionCounter, program.version);',
    whyItMatters: "new commands run on a state of the old form",
  },
  {
    name: "deploys-outdated-leader-stays",
    origin: "a leader that cannot serve transfers leadership",
    file: scheduler,
    find: "aborted) node.transferLeadership(successor);",
    replace: "aborted) void node;",
    whyItMatters: "one old node makes the cluster unavailable",
  },
  {
    name: "deploys-deleted-field-comes-back",
    origin: "the deletion of a top-level field is recorded",
    file: copy,
    find: "    this.#program.recordDeletions(this);\n",
    replace: "",
    whyItMatters: "an acknowledged deletion is undone by the next leader",
  },
  {
    name: "deploys-new-field-not-filled",
    origin: "new fields are filled in before any command runs",
    file: copy,
    find: "if (fields.length === 0 && step === null) return null;",
    replace: "if (step === null) return null;",
    whyItMatters: "a command computes with undefined, and stores NaN",
  },
  {
    name: "deploys-schedule-missing-from-snapshots",
    origin: "the system area is part of a snapshot",
    file: machine,
    find: "this.#system.slicesBefore(this.state.slices())",
    replace: "this.state.slices()",
    whyItMatters: "a restart loses timers, keys and the version",
  },
  {
    name: "deploys-failed-command-schedules",
    origin: "a command that throws schedules nothing",
    file: copy,
    find: "      if (error instanceof StateBrokenError) throw error;\n",
    replace: "      if (error instanceof StateBrokenError) throw error;\n      schedule.commit(clusterTimeMs);\n",
    whyItMatters: "mail is sent for an order that was refused",
  },
  {
    name: "deploys-key-does-not-replace",
    origin: "a key has one pending timer",
    file: schedule,
    find: 'if (index !== "") this.#removeAt(index);',
    replace: "if (job === null) this.#removeAt(index);",
    whyItMatters: "a hold that was extended expires at its former time",
  },
  {
    name: "deploys-timer-not-checked-again",
    origin: "whether a timer is still scheduled is decided on the speculative copy",
    file: copy,
    find: "if (!schedule.has(job) || !isDue) return done;",
    replace: "if (!isDue) return done;",
    whyItMatters: "a timer runs although it has just been replaced",
  },
  {
    name: "deploys-timer-removed-in-a-later-entry",
    origin: "the removal of a timer and its changes are one entry",
    file: copy,
    find: "    this.system.flush(changes);",
    replace: "    if (changes.length === 0 || this.system.bufferedBytes > 150) this.system.flush(changes);",
    whyItMatters: "a timer takes effect twice after a failover",
  },
  {
    name: "deploys-failed-effect-dropped",
    origin: "an effect is retried until it succeeds",
    file: effects,
    find: "settled = settle(job, error);",
    replace: "settled = settle(job, null);",
    whyItMatters: "mail is lost when the mail server is down",
  },
  {
    name: "deploys-retry-gets-a-new-id",
    origin: "all attempts of an effect have the same id",
    file: schedule,
    find: "id: given.id || (",
    replace: "id: (",
    whyItMatters: "the receiver cannot deduplicate",
  },
  {
    name: "deploys-effect-before-its-claim",
    origin: "an attempt starts only after its claim is committed",
    file: effects,
    find: "this.#whileBusy(due, this.#options.claim(due));",
    replace: "(void this.#whileBusy(due, this.#options.claim(due)), { ...due, attempts: due.attempts + 1 });",
    whyItMatters: "a deposed leader runs an effect that was cancelled",
  },
  {
    name: "deploys-recurring-effect-keeps-its-id",
    origin: "each run of recurring work has its own id",
    file: schedule,
    find: "periodMs), error }, startMs",
    replace: "periodMs), id, error }, startMs",
    also: [{ file: schedule, find: "recur({ name, argument,", replace: "recur({ id, name, argument," }],
    whyItMatters: "a receiver that deduplicates drops every later run",
  },
  {
    name: "deploys-recurring-work-loses-its-phase",
    origin: "recurring work is due at whole periods after its first run",
    file: schedule,
    find: "timeOf(origin) + missed * periodMs;",
    replace: "timeOf(slot) + missed * periodMs;",
    also: [{
      file: schedule,
      find: "periodMs, origin }: Job, afterMs",
      replace: "periodMs, origin, slot }: Job, afterMs",
    }],
    whyItMatters: "a nightly job wanders into the day",
  },
  {
    name: "deploys-second-run-keeps-timers",
    origin: "a command that is undone and run again schedules its jobs once",
    file: copy,
    find: "          schedule.close();\n          schedule.open();",
    replace: "          schedule.open();",
    whyItMatters: "a timer takes effect twice",
  },
  {
    name: "deploys-copy-forgets-memory",
    origin: "the speculative copy knows how much memory its tables use",
    file: "raft/service/records.ts",
    find: "    this.#bytes = source.#bytes.slice();\n",
    replace: "",
    whyItMatters: "the memory limits restart with each leader",
  },
  {
    name: "deploys-read-overtakes-migration",
    origin: "a read that has waited for a migration catches up again",
    file: "raft/replicate/readiness.ts",
    find: "    await service.caughtUp({ timeoutMs: this.#timeoutMs, ...options });\n    this.#askedTerm",
    replace: "    this.#askedTerm",
    whyItMatters: "the new program reads the old form of the state",
  },
  {
    name: "deploys-minority-migrates",
    origin: "a migration needs a majority that runs its version",
    file: scheduler,
    find: "hasMajority(cluster, program.version)",
    replace: "hasMajority(cluster, 0)",
    whyItMatters: "the loss of one node leaves none that can run commands",
  },
  {
    name: "deploys-step-ends-when-it-begins",
    origin: "a version is stored after the last batch of its step",
    file: copy,
    find: 'hasMore = returned === "more";',
    replace: "hasMore = false;",
    whyItMatters: "a state stays half converted",
  },
  {
    name: "deploys-crashing-timer-not-claimed",
    origin: "a new leader claims overdue timers before it runs them",
    file: scheduler,
    find: "canClaim: () => node.clusterVersion >= jobHistorySince",
    replace: "canClaim: () => node.clusterVersion < 0",
    whyItMatters: "one timer crashes each leader in turn",
  },
  {
    name: "deploys-error-not-remembered",
    origin: "an error is the result of its idempotency key",
    file: copy,
    find: "if (program.command(name) !== undefined) {",
    replace: 'if (result.kind === "done") {',
    whyItMatters: "a repeated request gets another answer",
  },
  {
    name: "deploys-keys-expire-early",
    origin: "a result is kept for the whole retention time",
    file: copy,
    find: "forgetExpired(this.system, clusterTimeMs,",
    replace: "forgetExpired(this.system, Infinity,",
    whyItMatters: "a repeated request takes effect twice",
  },
];

/** Each mutant breaks a different rule. */
export const deployMutants: readonly Mutant[] = mutants.map((mutant) => ({ ...mutant, focus: "deploys" }));
