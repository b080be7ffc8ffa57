/**
 * Support for log entries from before cluster version 4. Such entries contain the name and argument of a command, and
 * every replica runs the command. So commands must be deterministic, and every member's program must define them.
 *
 * @module
 */
import { checksumOfText } from "../encoding/checksums.ts";
import { CallError } from "../service/client/call_error.ts";
import type { ClusterStatus, MemberReport } from "../embed/status.ts";
import { StateError } from "./state/copy.ts";
import { replicatedMessages } from "./state/replicated_messages.ts";

// While such a command runs, nondeterministic functions are replaced with stubs. A stub throws an error that suggests
// an alternative. All replicas therefore reject the command on its first call, instead of diverging later.
//
// The stubs have no effect if a module has saved a reference to the original function (`const { random } = Math`). Nor
// do they cover the current time as formatted by `Intl.DateTimeFormat`, or values that depend on the host: time zone,
// locale, and the last digit of `Math.sin` and similar functions.

function refusal(name: string, instead: string): () => never {
  return () => {
    throw new StateError(replicatedMessages.nondeterministic(name, instead));
  };
}

const noRandom = refusal("Math.random()", "context.random()");
const noNow = refusal("Date.now()", "context.clusterTimeMs");
const noDate = refusal("Date without arguments", "new Date(context.clusterTimeMs)");
const noTimer = refusal("performance.now()", "context.clusterTimeMs");
const noUuid = refusal("crypto.randomUUID()", "context.random()");
const noValues = refusal("crypto.getRandomValues()", "context.random()");
const noTemporal = new Proxy({}, { get: refusal("Temporal.Now", "context.clusterTimeMs") });

/** A `Date` constructor that requires arguments. */
const DateWithoutNow: DateConstructor = new Proxy(Date, {
  construct: (target, values, self): Date =>
    values.length === 0 ? noDate() : Reflect.construct(target, values, self === DateWithoutNow ? target : self),
  apply: noDate,
});

// Read these globals only once. They are getters, and calling them for each command would take longer than all the rest
// of `deterministic`.
const { crypto, performance } = globalThis;
/** Not every runtime has Temporal, and the type declarations do not include it. */
const temporal: { Now?: unknown } = Reflect.get(globalThis, "Temporal") ?? {};

/**
 * Returns the object on which a method is defined. This is the prototype, unless the method was replaced on `object`
 * itself. The stub is installed on the returned object. A stub that shadowed an inherited method would have to be
 * deleted afterwards, and deleting a property is slow.
 */
function holderOf<Owner extends object>(object: Owner, name: keyof Owner): Owner {
  return Object.hasOwn(object, name) ? object : Object.getPrototypeOf(object);
}

/**
 * Runs a command with clocks and randomness disabled. The disabled functions throw errors that recommend
 * `context.random()` or `context.clusterTimeMs`.
 */
export function deterministic<Result>(command: () => Result): Result {
  const timer = holderOf(performance, "now");
  const uuids = holderOf(crypto, "randomUUID");
  const values = holderOf(crypto, "getRandomValues");
  // Save the functions that are installed now. They may not be the built-in functions, for example in a simulation.
  const { random } = Math;
  const { Date: date } = globalThis;
  const dateNow = date.now;
  const timerNow = timer.now;
  const { randomUUID } = uuids;
  const { getRandomValues } = values;
  const { Now } = temporal;
  Math.random = noRandom;
  date.now = noNow;
  globalThis.Date = DateWithoutNow;
  timer.now = noTimer;
  uuids.randomUUID = noUuid;
  values.getRandomValues = noValues;
  temporal.Now = noTemporal;
  try {
    return command();
  } finally {
    Math.random = random;
    date.now = dateNow;
    globalThis.Date = date;
    timer.now = timerNow;
    uuids.randomUUID = randomUUID;
    values.getRandomValues = getRandomValues;
    temporal.Now = Now;
  }
}

/**
 * Returns a generator of random numbers in [0, 1) that yields the same sequence on every replica. The seed is the
 * command's position in the log, so each command has a different seed. The generator is sfc32 (Chris Doty-Humphrey,
 * PractRand).
 */
export function randomFrom(index: number, term: number): () => number {
  let a = index | 0;
  let b = Math.floor(index / 2 ** 32);
  let c = term | 0;
  let counter = 1;
  const next = (): number => {
    const sum = (a + b + counter) | 0;
    counter = (counter + 1) | 0;
    a = b ^ (b >>> 9);
    b = (c + (c << 3)) | 0;
    c = (((c << 21) | (c >>> 11)) + sum) | 0;
    return sum >>> 0;
  };
  // Neighbouring seeds differ in only a few bits. After these rounds, the generator states differ in half of their
  // bits.
  for (let round = 0; round < 15; round++) next();
  // Use 53 random bits, as Math.random does, because programs derive ids from these numbers.
  return () => ((next() >>> 5) * 2 ** 26 + (next() >>> 6)) / 2 ** 53;
}

/** Checksums of the commands' sources, by name. */
export type CommandSources = Readonly<Record<string, number>>;

/** Returns the checksum of each command's source code, keyed by command name. */
export function sourcesOf(commands: Readonly<Record<string, unknown>>): CommandSources {
  return Object.fromEntries(Object.entries(commands).map(([name, command]) => [name, checksumOfText(String(command))]));
}

/**
 * Options of {@link MemberPrograms}, which compares the commands of this program with those of the other members. The
 * other members may run a different version of the program.
 *
 * A member stops when it applies a command that its program lacks. If a member has a different function under the same
 * name, its state diverges, and it stops as soon as the replicas compare their states. To prevent this, each node lists
 * its commands in its status, with checksums of their source code. A node checks all members before it calls a command
 * for the first time.
 */
export interface MemberProgramsOptions {
  /** This program's commands. */
  readonly sources: CommandSources;
  /** Asks all members for their status. */
  readonly clusterStatus: () => Promise<ClusterStatus>;
  /** Called with a warning if members have different functions for one name. */
  readonly warn: (message: string) => void;
}

/** The program of a member. */
interface Program {
  readonly id: string;
  readonly commands: ReadonlyMap<string, unknown>;
}

/** See {@link MemberProgramsOptions}. */
export class MemberPrograms {
  readonly #options: MemberProgramsOptions;
  /** Commands that all responding members have. */
  readonly #shared = new Set<string>();
  /** The pending status request to all members, shared by concurrent calls. */
  #asking: Promise<readonly Program[]> | null = null;

  constructor(options: MemberProgramsOptions) {
    this.#options = options;
  }

  /**
   * Whether {@link check} can be skipped for a command because all members are known to have it. The check is also
   * skipped for a command that this program lacks, because the leader rejects unknown commands.
   */
  isShared(name: string): boolean {
    return this.#shared.has(name) || !Object.hasOwn(this.#options.sources, name);
  }

  /**
   * Rejects if a member lacks the command. Unresponsive members are assumed to have it, because a member that is down
   * must not block calls.
   */
  async check(name: string): Promise<void> {
    this.#asking ??= this.#ask().finally(() => this.#asking = null);
    const lacking = (await this.#asking).filter(({ commands }) => !commands.has(name));
    if (lacking.length === 0) return;
    throw new CallError(
      "notDone",
      "invalid",
      `Cannot call ${name} yet: it is missing on ${namesOf(lacking)}. First start every member with the new program`,
    );
  }

  /**
   * Requests the status of all members, and checks all commands at once. Checking each command separately would be
   * slow, because an unresponsive member delays each status request by a second.
   */
  async #ask(): Promise<readonly Program[]> {
    const { sources, clusterStatus, warn } = this.#options;
    const programs = (await clusterStatus()).members.flatMap(programOf);
    for (const [name, source] of Object.entries(sources)) {
      if (this.#shared.has(name) || programs.some(({ commands }) => !commands.has(name))) continue;
      this.#shared.add(name);
      const differing = programs.filter(({ commands }) => commands.get(name) !== source);
      if (differing.length === 0) continue;
      warn(
        `The command ${name} has different source code on ${namesOf(differing)}. If it behaves differently there, ` +
          "the replicas will diverge and nodes will stop: give the changed command a new name",
      );
    }
    return programs;
  }
}

/** Returns the program of a member that has answered. */
function programOf(member: MemberReport): Program[] {
  const commands = member.kind === "up" ? member.status.figures.commands : undefined;
  return typeof commands === "string"
    ? [{ id: member.id, commands: new Map(Object.entries(JSON.parse(commands))) }]
    : [];
}

function namesOf(programs: readonly Program[]): string {
  return programs.map(({ id }) => id).join(" and ");
}
