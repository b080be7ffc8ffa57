/**
 * What log entries from before cluster version 4 need: they have the commands themselves, by name, and every replica runs
 * them. So all must come to the same result, and all members must have the command.
 *
 * @module
 */
import { checksumOfText } from "../encoding/checksums.ts";
import { CallError } from "../service/client/call_error.ts";
import type { ClusterStatus, MemberReport } from "../service/status.ts";
import { StateError } from "./copy.ts";

// While all replicas run a command, functions that return different values on each node throw an error that names the
// replacement. So every replica refuses the command at the first try, and no replica diverges later.
//
// This does not cover functions that a module has stored (`const { random } = Math`), the current time as formatted by
// `Intl.DateTimeFormat`, and values that depend on the machine: time zone, locale, and the last digit of `Math.sin` and
// similar functions.

function refusal(name: string, instead: string): () => never {
  return () => {
    throw new StateError(
      `Cannot use ${name} in a command, because each replica would get another value: use ${instead}, or pass it as an argument`,
    );
  };
}

const noRandom = refusal("Math.random()", "context.random()");
const noNow = refusal("Date.now()", "context.clusterTimeMs");
const noDate = refusal("Date without arguments", "new Date(context.clusterTimeMs)");
const noTimer = refusal("performance.now()", "context.clusterTimeMs");
const noUuid = refusal("crypto.randomUUID()", "context.random()");
const noValues = refusal("crypto.getRandomValues()", "context.random()");
const noTemporal = new Proxy({}, { get: refusal("Temporal.Now", "context.clusterTimeMs") });

/** Makes dates from arguments only. */
const DateWithoutNow: DateConstructor = new Proxy(Date, {
  construct: (target, values, self): Date =>
    values.length === 0 ? noDate() : Reflect.construct(target, values, self === DateWithoutNow ? target : self),
  apply: noDate,
});

// The globals are getters, which would take longer than everything else here.
const { crypto, performance } = globalThis;
/** Not every runtime has Temporal, and the types lack it. */
const temporal: { Now?: unknown } = Reflect.get(globalThis, "Temporal") ?? {};

/**
 * Returns the object that owns the function: the prototype, unless the function was replaced on `object` itself.
 * Setting it on `object` would mean to delete it again, which is slow.
 */
function holderOf<Owner extends object>(object: Owner, name: keyof Owner): Owner {
  return Object.hasOwn(object, name) ? object : Object.getPrototypeOf(object);
}

/** Runs a command. Clocks and randomness throw meanwhile, and name `context.random()` and `context.clusterTimeMs`. */
export function deterministic<Result>(command: () => Result): Result {
  const timer = holderOf(performance, "now");
  const uuids = holderOf(crypto, "randomUUID");
  const values = holderOf(crypto, "getRandomValues");
  // Restore the current functions, not the platform's: a simulation, for example, has installed its own.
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
 * Returns a generator of random numbers in [0, 1), equal on every replica. The seed is the command's position in the
 * log, so it is unique. The generator is sfc32 (Chris Doty-Humphrey, PractRand).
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
  // Neighbouring seeds differ in a few bits. After these rounds, the states differ in half of them.
  for (let round = 0; round < 15; round++) next();
  // 53 bits, like Math.random, because ids are made of them.
  return () => ((next() >>> 5) * 2 ** 26 + (next() >>> 6)) / 2 ** 53;
}

/** Checksums of the commands' sources, by name. */
export type CommandSources = Readonly<Record<string, number>>;

/** Returns the checksums of functions by name. */
export function sourcesOf(commands: Readonly<Record<string, unknown>>): CommandSources {
  return Object.fromEntries(Object.entries(commands).map(([name, command]) => [name, checksumOfText(String(command))]));
}

/**
 * Compares the commands of this program with those of the other members, which may run another version of it. A member
 * stops at a command that its program lacks. If its program has another function by the same name, its state differs from
 * then on, and it stops as soon as the replicas compare their states. So each node has the names of its commands in its
 * status, each with a checksum of its source, and a node asks all members before it calls a command for the first time.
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
  /** Commands that no member was found to lack. */
  readonly #shared = new Set<string>();
  /** The question to all members, which calls made at the same time share. */
  #asking: Promise<readonly Program[]> | null = null;

  /** Has not asked yet. */
  constructor(options: MemberProgramsOptions) {
    this.#options = options;
  }

  /** Whether {@link check} need not be called. The leader refuses a command that its program lacks. */
  isShared(name: string): boolean {
    return this.#shared.has(name) || !Object.hasOwn(this.#options.sources, name);
  }

  /**
   * Rejects if a member lacks the command. Members that do not answer are taken to have it, because calls must not
   * depend on them.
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

  /** Asks all members at once for all commands, because a member that does not answer costs a second. */
  async #ask(): Promise<readonly Program[]> {
    const { sources, clusterStatus, warn } = this.#options;
    const programs = (await clusterStatus()).members.flatMap(programOf);
    for (const [name, source] of Object.entries(sources)) {
      if (this.#shared.has(name) || programs.some(({ commands }) => !commands.has(name))) continue;
      this.#shared.add(name);
      const differing = programs.filter(({ commands }) => commands.get(name) !== source);
      if (differing.length === 0) continue;
      warn(
        `The command ${name} has another source on ${namesOf(differing)}. If it does anything else there, ` +
          "the replicas will differ, and nodes will stop: give what is new a new name",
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
