/**
 * Bugs in the versions, timers, effects and idempotency keys of `replicate()`. The scenario "deploys" catches them.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const copy = "raft/replicate/speculative_object.ts";
const program = "raft/replicate/program.ts";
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
    find: "this.system.setNumber(versionCounter, program.version);",
    replace: "if (this.system.count(tables.recurring) === 0) this.system.setNumber(versionCounter, program.version);",
    whyItMatters: "the next leader migrates the state again",
  },
  {
    name: "deploys-failed-migration-ignored",
    origin: "a program whose migration has failed runs no commands",
    file: copy,
    find: "return `cannot ${steps}: ${result.message}`;",
    replace: "return null;",
    whyItMatters: "new commands run on a state of the old form",
  },
  {
    name: "deploys-outdated-leader-stays",
    origin: "a leader that cannot serve transfers leadership",
    file: scheduler,
    find: "node.transferLeadership(successor);",
    replace: "void node;",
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
    find: "if (fields.length === 0 && from === program.version) return null;",
    replace: "if (from === program.version) return null;",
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
    find: 'if (index !== "") this.take(this.#system.get(index));',
    replace: "if (job === null) this.take(this.#system.get(index));",
    whyItMatters: "a hold that was extended expires at its former time",
  },
  {
    name: "deploys-timer-not-checked-again",
    origin: "whether a timer is due is decided on the speculative copy",
    file: copy,
    find: "this.system.due(tables.timers, nowMs, 1)",
    replace: "this.system.due(tables.timers, Infinity, 1)",
    whyItMatters: "when a due timer is replaced, another timer runs early",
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
    name: "deploys-effect-before-its-commit",
    origin: "effects start from the committed schedule",
    file: scheduler,
    find: "this.#effects.start(system, nowMs, signal)",
    replace: 'this.#effects.start(Reflect.get(machine, "latest") ?? system, nowMs, signal)',
    also: [{
      file: machine,
      find: "const system = this.#system.speculativeCopy();",
      replace: 'const system = this.#system.speculativeCopy();\n    Reflect.set(this, "latest", system);',
    }],
    whyItMatters: "mail is sent for an order that a failover then loses",
  },
  {
    name: "deploys-failed-effect-dropped",
    origin: "an effect is retried until it succeeds",
    file: effects,
    find: "settle(slot, failure === null)",
    replace: "settle(slot, true)",
    whyItMatters: "mail is lost when the mail server is down",
  },
  {
    name: "deploys-retry-gets-a-new-id",
    origin: "all attempts of an effect have the same id",
    file: schedule,
    find: "{ ...job, failures: job.failures + 1 }",
    replace: "{ ...job, id: this.#newId(job.name), failures: job.failures + 1 }",
    whyItMatters: "the receiver cannot deduplicate",
  },
  {
    name: "deploys-effect-overlaps-itself",
    origin: "a node starts an attempt only after the last has settled",
    file: effects,
    find: "if (this.#running.has(id))",
    replace: "if (this.#running.size < 0)",
    whyItMatters: "attempts of a slow effect pile up",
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
