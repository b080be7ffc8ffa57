/**
 * The commands that workers and users send to a coordinator, and the results of those commands. Each command or result
 * is a CBOR map with a `kind` field. A worker sends only a few commands a second, so readable names matter more than a
 * compact encoding.
 *
 * Every command is idempotent, so it can be retried when the reply is lost. If a worker repeats its request for a task,
 * it gets the task that it already holds. If it reports the outcome of a task twice, the second report has no effect.
 *
 * @module
 */
import type { Counters } from "../context.ts";
import {
  maxCounters,
  maxMaps,
  maxMessageCharacters,
  maxNameCharacters,
  maxReduces,
  maxSpecCharacters,
  minLeaseMs,
} from "../limits.ts";
import type { CborValue } from "../../raft/common/encoding/cbor.ts";
import { integerFrom, ShapeError } from "../../raft/common/encoding/fields.ts";
import { replicatedMessages } from "./replicated_messages.ts";

/** Reads the fields of a CBOR map by name and validates their types, because external data is not trusted. */
export class Fields {
  readonly #fields: ReadonlyMap<string, CborValue>;
  readonly #what: string;

  /** Throws {@link ShapeError} unless `value` is a map. `what` names the value in error messages. */
  constructor(value: CborValue | undefined, what: string) {
    if (value === null || typeof value !== "object" || Array.isArray(value) || value instanceof Uint8Array) {
      throw new ShapeError(`${what} must be a map`);
    }
    this.#fields = new Map(Object.entries(value));
    this.#what = what;
  }

  /** Returns a string of at most `maxCharacters`. */
  text(name: string, maxCharacters: number): string {
    return textFrom(this.#fields.get(name), maxCharacters, `${name} of ${this.#what}`);
  }

  /** Returns a string or null. */
  textOrNull(name: string, maxCharacters: number): string | null {
    return this.#fields.get(name) === null ? null : this.text(name, maxCharacters);
  }

  /** Returns an integer from `min` to `max`. */
  integer(name: string, min = 0, max: number = Number.MAX_SAFE_INTEGER): number {
    return integerFrom(this.#fields.get(name), min, max, `${name} of ${this.#what}`);
  }

  /** Returns a boolean. */
  flag(name: string): boolean {
    const value = this.#fields.get(name);
    if (typeof value !== "boolean") throw new ShapeError(`${name} of ${this.#what} must be a boolean`);
    return value;
  }

  /** Returns an array whose items are decoded by `read`. */
  list<Item>(name: string, read: (item: CborValue, what: string) => Item): Item[] {
    const items = this.#fields.get(name);
    if (!Array.isArray(items)) throw new ShapeError(`${name} of ${this.#what} must be an array`);
    return items.map((item) => read(item, `an item of ${name}`));
  }

  /** Returns one of the given strings. */
  choice<Choice extends string>(name: string, choices: readonly Choice[]): Choice {
    const value = this.#fields.get(name);
    const choice = choices.find((candidate) => candidate === value);
    if (choice === undefined) throw new ShapeError(`${name} of ${this.#what} must be one of ${choices.join(", ")}`);
    return choice;
  }

  /** Returns the value of a field unchanged; null if it is missing. */
  value(name: string): CborValue {
    return this.#fields.get(name) ?? null;
  }
}

/** Validates and returns a string of at most `maxCharacters`. */
export function textFrom(value: CborValue | undefined, maxCharacters: number, what: string): string {
  if (typeof value !== "string") throw new ShapeError(`${what} must be a string`);
  if (value.length > maxCharacters) throw new ShapeError(`${what} must have at most ${maxCharacters} characters`);
  return value;
}

/** The kind of a task. "publish" runs last and renames the output directory to its final name. */
export type TaskKind = "map" | "reduce" | "publish";
/** All values of {@link TaskKind}, in the order of execution. */
export const taskKinds: readonly TaskKind[] = ["map", "reduce", "publish"];

/** The part of a job's description that every task needs. */
export type JobSettings = {
  /** The job's unique name. */
  readonly job: string;
  /** URL of the job's module. */
  readonly module: string;
  /** SHA-256 of the module's file; "" if unknown. Workers check the hash, so that all tasks run the same code. */
  readonly moduleHash: string;
  /** The base directory of relative input paths. */
  readonly inputDirectory: string;
  /** Number of reduce tasks, which is also the number of output files. It ranges from 1 to `maxReduces`. */
  readonly reduces: number;
  /** The directory of intermediate files; see `inputs.ts`. */
  readonly workDirectory: string;
  /** The output directory, which appears when the job is done. */
  readonly outputDirectory: string;
  /** The job's parameters, as name-value pairs. */
  readonly parameters: readonly (readonly [string, string])[];
  /** Lease duration: how long a task may show no progress, in milliseconds. It must be at least `minLeaseMs`. */
  readonly leaseMs: number;
};

/**
 * A job's description. It does not list the input files: each map task reads its list from the work directory; see
 * `inputs.ts`.
 */
export type JobSpec = JobSettings & {
  /** Number of map tasks, from 1 to `maxMaps`. */
  readonly maps: number;
};

/** Identifies an attempt, which is one execution of a task by one worker. The first attempt to complete wins. */
export type AttemptId = {
  /** The job's name. */
  readonly job: string;
  /** The kind of the task. */
  readonly task: TaskKind;
  /** The task's index among those of its kind, from 0. */
  readonly index: number;
  /** The attempt's number, from 1. */
  readonly attempt: number;
  /** The worker that executes it. */
  readonly worker: string;
};

/** A command to the coordinator. */
export type Command =
  /** Runs a job. */
  | { readonly kind: "submit"; readonly spec: JobSpec }
  /** Asks for a task. If `job` is not null, only tasks of that job are considered. */
  | { readonly kind: "claim"; readonly worker: string; readonly job: string | null }
  /**
   * Renews the attempt's lease on its task. `isStuck` means that the attempt has made no progress for a whole lease
   * period, so another worker may take the task.
   */
  | { readonly kind: "renew"; readonly id: AttemptId; readonly isStuck: boolean }
  /** The attempt is complete, with these counters. */
  | { readonly kind: "complete"; readonly id: AttemptId; readonly counters: Counters }
  /** The attempt has failed: the job's code threw an error, or the worker terminated it for lack of progress. */
  | { readonly kind: "fail"; readonly id: AttemptId; readonly message: string }
  /** The worker has exited, possibly during a task. */
  | { readonly kind: "gone"; readonly worker: string; readonly message: string }
  /** The output of the given map attempt is missing or damaged. */
  | { readonly kind: "missing"; readonly id: AttemptId; readonly map: number; readonly mapAttempt: number }
  /** Cancels a job. */
  | { readonly kind: "cancel"; readonly job: string };

/** A task that is leased to a worker. */
export type TaskGrant = {
  /** The attempt. */
  readonly id: AttemptId;
  /** The job. */
  readonly settings: JobSettings;
  /**
   * Which outputs this task reads. For a reduce task, `sources[i]` is the number of the winning attempt of map task i.
   * For the publish task, `sources[i]` is the number of the winning attempt of reduce task i. The list is empty for a
   * map task.
   */
  readonly sources: readonly number[];
};

/** The result of a {@link Command}. */
export type CommandResult =
  | { readonly kind: "submitted" }
  /** The job was refused, with the reason. */
  | { readonly kind: "refused"; readonly message: string }
  | { readonly kind: "task"; readonly grant: TaskGrant }
  /** There is no task at the moment. */
  | { readonly kind: "wait" }
  /** No job is running, or the requested one has finished. */
  | { readonly kind: "noJob" }
  /** The command was recorded. `isWanted` says whether the attempt has won or may still win. */
  | { readonly kind: "noted"; readonly isWanted: boolean };

function attemptIdFrom(value: CborValue): AttemptId {
  const fields = new Fields(value, "an attempt");
  return {
    job: fields.text("job", maxNameCharacters),
    task: fields.choice("task", taskKinds),
    index: fields.integer("index", 0, Math.max(maxMaps, maxReduces)),
    attempt: fields.integer("attempt", 1),
    worker: fields.text("worker", maxNameCharacters),
  };
}

function settingsFrom(fields: Fields): JobSettings {
  return {
    job: fields.text("job", maxNameCharacters),
    module: fields.text("module", maxSpecCharacters),
    moduleHash: fields.text("moduleHash", maxNameCharacters),
    inputDirectory: fields.text("inputDirectory", maxSpecCharacters),
    reduces: fields.integer("reduces", 1, maxReduces),
    workDirectory: fields.text("workDirectory", maxSpecCharacters),
    outputDirectory: fields.text("outputDirectory", maxSpecCharacters),
    parameters: fields.list("parameters", (item) => {
      if (!Array.isArray(item) || item.length !== 2) throw new ShapeError("a parameter must be a name and a value");
      return [
        textFrom(item[0], maxNameCharacters, "a parameter's name"),
        textFrom(item[1], maxSpecCharacters, "a value"),
      ] as const;
    }),
    leaseMs: fields.integer("leaseMs", minLeaseMs),
  };
}

/** Decodes a job's description. Throws {@link ShapeError} if it is invalid or too long. */
export function specFrom(value: CborValue): JobSpec {
  const fields = new Fields(value, "a job");
  const settings = settingsFrom(fields);
  const { module, inputDirectory, workDirectory, outputDirectory } = settings;
  const strings = [module, inputDirectory, workDirectory, outputDirectory, ...settings.parameters.flat()];
  const characters = strings.reduce((sum, text) => sum + text.length, 0);
  if (characters > maxSpecCharacters) {
    throw new ShapeError(
      `a job's paths and parameters must have at most ${maxSpecCharacters} characters; these have ${characters}`,
    );
  }
  return { ...settings, maps: fields.integer("maps", 1, maxMaps) };
}

/** Decodes counters. Throws {@link ShapeError} if they are invalid or too many. */
export function countersFrom(fields: Fields): Counters {
  const counters = fields.list("counters", (item, what) => {
    if (!Array.isArray(item) || item.length !== 2) throw new ShapeError(`${what} must be a name and a number`);
    return [
      textFrom(item[0], maxNameCharacters, what),
      integerFrom(item[1], 0, Number.MAX_SAFE_INTEGER, what),
    ] as const;
  });
  if (counters.length > maxCounters) throw new ShapeError(`there must be at most ${maxCounters} counters`);
  return counters;
}

const commandKinds = ["submit", "claim", "renew", "complete", "fail", "gone", "missing", "cancel"] as const;

/** Decodes a command. Throws {@link ShapeError} if it is invalid. */
export function commandFrom(value: CborValue): Command {
  const fields = new Fields(value, "a command");
  const kind = fields.choice("kind", commandKinds);
  const id = (): AttemptId => attemptIdFrom(fields.value("id"));
  switch (kind) {
    case "submit":
      return { kind, spec: specFrom(fields.value("spec")) };
    case "claim":
      return {
        kind,
        worker: fields.text("worker", maxNameCharacters),
        job: fields.textOrNull("job", maxNameCharacters),
      };
    case "renew":
      return { kind, id: id(), isStuck: fields.flag("isStuck") };
    case "complete":
      return { kind, id: id(), counters: countersFrom(fields) };
    case "fail":
      return { kind, id: id(), message: fields.text("message", maxMessageCharacters) };
    case "gone":
      return {
        kind,
        worker: fields.text("worker", maxNameCharacters),
        message: fields.text("message", maxMessageCharacters),
      };
    case "missing":
      return {
        kind,
        id: id(),
        map: fields.integer("map", 0, maxMaps),
        mapAttempt: fields.integer("mapAttempt", 1),
      };
    case "cancel":
      return { kind, job: fields.text("job", maxNameCharacters) };
  }
}

/** Decodes a command's result. Throws {@link ShapeError} if it is invalid. */
export function resultFrom(value: CborValue): CommandResult {
  const fields = new Fields(value, "a result");
  const kind = fields.choice("kind", ["submitted", "refused", "task", "wait", "noJob", "noted"] as const);
  switch (kind) {
    case "submitted":
    case "wait":
    case "noJob":
      return { kind };
    case "refused":
      return { kind, message: fields.text("message", maxSpecCharacters) };
    case "noted":
      return { kind, isWanted: fields.flag("isWanted") };
    case "task": {
      const grant = new Fields(fields.value("grant"), "a task");
      return {
        kind,
        grant: {
          id: attemptIdFrom(grant.value("id")),
          settings: settingsFrom(new Fields(grant.value("settings"), "a job")),
          sources: grant.list("sources", (item, what) => integerFrom(item, 0, Number.MAX_SAFE_INTEGER, what)),
        },
      };
    }
  }
}

/** Returns a task's name for messages. */
export function taskName({ task, index }: Pick<AttemptId, "task" | "index">): string {
  return replicatedMessages.task(task, index);
}
