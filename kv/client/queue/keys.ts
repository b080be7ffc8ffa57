/**
 * The keys of a queue. They are stored data, so every later release must read them. The store recognizes them too
 * (`kv/operations/delete_prefix.ts`).
 *
 * ```text
 * key, after "NAME/@"        value                              meaning
 * jobs/ID                    {"at":"ready/STAMP","data":…}      the job's record; `at` is where it was last queued
 * queued/ready/STAMP/ID      TRIES                              waiting, whatever the clocks say
 * queued/later/STAMP/ID      TRIES                              delayed until STAMP, and waiting from then on
 * running/WORKER/SERIAL/ID   TRIES                              claimed; this attempt is counted
 * failed/ID                  TRIES, a space, the last error     out of attempts, or given up
 * workers/WORKER             "new" or ""                        the worker takes a share of the jobs (`peers.ts`)
 *
 * STAMP    16 digits: microseconds since the Unix epoch (`stamps.ts`)
 * WORKER   12 random digits of base 36. The lock "NAME/@workers/WORKER" proves the worker alive
 * SERIAL   8 digits of base 36, which number the worker's claims
 * TRIES    6 digits for the attempts so far, a comma, and 1 digit for those whose worker died (at most 9)
 * ```
 *
 * After a failed attempt, a record also has the member "error", if there is space for it. Releases up to 0.16.0 ignore
 * that member, and drop it when they queue the job again.
 *
 * A name cannot contain "/@", and an id comes last, so both may contain "/". All fields have a fixed width, and a job
 * has the same size whether it is queued or running. That lets a full store drain.
 *
 * @module
 */
import { ClerkError } from "../errors.ts";
import { maxValueBytes } from "../../limits.ts";
import type { Value } from "../../values.ts";
import { utf8Bytes } from "../../../raft/common/encoding/fields.ts";
import type { Random } from "../../../raft/common/ports/clock.ts";

/** Ends the name of a queue in its keys. */
export const nameEnd = "/@";

/** The most attempts that TRIES can count. */
export const maxAttempts = 999_999;

const stampDigits = 16;
const workerDigits = 12;
const serialDigits = 8;
const triesLength = "000000,0".length;
const placePattern = /^(?:ready|later)\/\d{16}$/;
const folderPattern = /^(?:jobs|queued|running|failed|workers)\//;

/** One of the two lists of queued jobs. */
export type Lane = "ready" | "later";

/** How often a job has been started. */
export interface Tries {
  readonly attempts: number;
  /** The attempts that ended because their worker died. */
  readonly crashes: number;
}

/** The key that gives a job its state, as it is stored. */
export interface Marker {
  readonly key: string;
  readonly value: Value;
}

/** The value of `jobs/ID`. */
export interface JobRecord {
  readonly at: string;
  readonly data: unknown;
  /** The error of the last attempt after which the job was queued again. */
  readonly error: string | null;
}

/** Builds and parses the keys of one queue. */
export class QueueKeys {
  readonly name: string;
  /** The prefix of all keys and locks. */
  readonly all: string;
  readonly queued: string;
  readonly running: string;
  readonly failed: string;
  readonly workers: string;

  constructor(name: string) {
    this.name = name;
    this.all = name + nameEnd;
    this.queued = `${this.all}queued/`;
    this.running = `${this.all}running/`;
    this.failed = `${this.all}failed/`;
    this.workers = `${this.all}workers/`;
  }

  record(id: string): string {
    return `${this.all}jobs/${id}`;
  }

  lane(lane: Lane): string {
    return `${this.queued}${lane}/`;
  }

  /** `place` is a result of {@link placeOf}. */
  queuedAt(place: string, id: string): string {
    return `${this.queued}${place}/${id}`;
  }

  /** Returns the key that separates the delayed jobs that are due at `wallMs` from those that are not. */
  dueBound(wallMs: number): string {
    return this.queued + placeOf("later", 1000 * (Math.floor(wallMs) + 1));
  }

  claim(worker: string, serial: number, id: string): string {
    return `${this.running}${worker}/${serial.toString(36).padStart(serialDigits, "0")}/${id}`;
  }

  /** Returns the id in the key of a queued or running job. */
  idOf(key: string): string {
    return key.slice(this.queued.length + "ready/".length + stampDigits + 1);
  }

  /** Returns the state that the key of a queued or running job stands for at `wallMs`. */
  stateOf(key: string, wallMs: number): "waiting" | "delayed" | "running" {
    if (key.startsWith(this.running)) return "running";
    return key.startsWith(this.lane("later")) && key >= this.dueBound(wallMs) ? "delayed" : "waiting";
  }

  /** Returns the stamp in the key of a queued job; 0 if it is malformed. */
  stampOf(key: string): number {
    const start = this.queued.length + "ready/".length;
    const stamp = Number(key.slice(start, start + stampDigits));
    return Number.isSafeInteger(stamp) ? stamp : 0;
  }
}

/** Returns the name of the queue if `key` looks like the key of a job or a worker; otherwise null. */
export function queueOfKey(key: string): string | null {
  const at = key.indexOf(nameEnd);
  return at > 0 && folderPattern.test(key.slice(at + nameEnd.length)) ? key.slice(0, at) : null;
}

/** Returns a position in a lane. */
export function placeOf(lane: Lane, stamp: number): string {
  return `${lane}/${String(stamp).padStart(stampDigits, "0")}`;
}

/** Returns a new WORKER, which also serves as the random part of an id. */
export function randomName(random: Random): string {
  const digits = workerDigits / 2;
  const half = (): string => Math.floor(random.next() * 36 ** digits).toString(36).padStart(digits, "0");
  return half() + half();
}

export function encodeTries({ attempts, crashes }: Tries): string {
  return `${String(Math.min(attempts, maxAttempts)).padStart(6, "0")},${Math.min(crashes, 9)}`;
}

/** The TRIES of a new job. */
export const untried: string = encodeTries({ attempts: 0, crashes: 0 });

/** A malformed value counts as no attempt. */
export function decodeTries(value: Value): Tries {
  const [, attempts = 0, crashes = 0] = /^(\d{6}),(\d)/.exec(textOf(value)) ?? [];
  return { attempts: Number(attempts), crashes: Number(crashes) };
}

/** Returns the error in the value of `failed/ID`. */
export function decodeError(value: Value): string {
  return textOf(value).slice(triesLength + 1);
}

/** Omits an error that would make the record too long for a value. */
export function encodeRecord(place: string, json: string, error: string | null = null): string {
  const members = `"at":"${place}","data":${json}`;
  if (error === null) return `{${members}}`;
  const record = `{${members},"error":${JSON.stringify(error)}}`;
  return utf8Bytes(record) <= maxValueBytes ? record : `{${members}}`;
}

/** Returns null if the record is missing or malformed. */
export function decodeRecord(value: Value): JobRecord | null {
  try {
    const { at, data, error } = JSON.parse(textOf(value));
    if (!placePattern.test(at) || data === undefined) return null;
    return { at, data, error: typeof error === "string" ? error : null };
  } catch {
    return null;
  }
}

/** The failure of a job for which {@link decodeRecord} returns null. */
export function unreadableError(): ClerkError {
  return new ClerkError("wrongType", "Cannot read the job: its record is missing or malformed; remove the job");
}

function textOf(value: Value): string {
  return typeof value === "string" ? value : "";
}
