/**
 * What each call of a Clerk accepts as options, and which unknown options it rejects.
 *
 * @module
 */
import { invalidArgument } from "./errors.ts";
import type {
  CallOptions,
  ClerkOptions,
  CountOptions,
  GetOptions,
  KeyRange,
  LeaseOptions,
  PutOptions,
  RangeOptions,
  SizesOptions,
  SnapshotOptions,
  TtlOptions,
} from "./options.ts";
import {
  type Kinds,
  type OptionRules,
  OptionsCheck,
  platformNames,
  tlsKind,
  tolerantBoolean,
} from "../../raft/encoding/arguments.ts";
import { consistencies, serviceCallKinds } from "../../raft/service/client/options.ts";

/** Returns the check of a call's options. Reads and writes may share one object, so `consistency` is never reported. */
export function checkOf<Options>(kinds: Kinds<Options>, rules: OptionRules = {}): OptionsCheck<Options> {
  return new OptionsCheck<Options>(invalidArgument, kinds, { ignored: ["consistency"], ...rules });
}

/** The kinds of {@link ClerkOptions}. */
export const clerkKinds: Kinds<ClerkOptions> = {
  timeoutMs: "number",
  tls: tlsKind,
  token: "string",
  clusterName: "string",
  attemptTimeoutMs: "number",
  sessions: tolerantBoolean,
  signal: "signal",
  onWaiting: "function",
  network: "object",
  clock: "object",
  random: "object",
  connect: "unchecked",
};

/** The kinds of {@link CallOptions}. */
export const callKinds: Kinds<CallOptions> = { ...serviceCallKinds, timeoutMs: "unchecked" };

const getKinds: Kinds<GetOptions> = { ...callKinds, consistency: consistencies };
const keyRangeKinds: Kinds<KeyRange> = { prefix: "string", from: "string", to: "string" };

const conditional = "to write conditionally, use putIfVersion, compareAndSet or the compare of a transaction";
const conditions = { version: conditional, absent: conditional, compare: conditional };
const expiring = "to make a key expire, give the option to put";
const leasing = 'use a transaction with a comparison and a "putWithLease"';
const wholePrefix = "this call deletes every key with the prefix; to delete only some, use scan and delete";

/** Whether an option belongs to `lease`, `put` or a lock. Programs share such options with other calls. */
export function isLifetimeOption(name: string): boolean {
  return name === "ttlMs" || name === "lease" || name === "leaseMs";
}

const isLockOption = (name: string): boolean => name === "leaseMs";

/** The checks of a Clerk's options, by the call that takes them. */
export const checks = {
  clerk: checkOf<ClerkOptions>(clerkKinds, { ignored: platformNames }),
  /** Any call that has no options of its own. */
  call: checkOf<CallOptions>(callKinds),
  put: checkOf<PutOptions>({ ttlMs: "unchecked", lease: "number", ...callKinds }, {
    rejected: conditions,
    tolerates: isLockOption,
  }),
  /** The conditional writes that replace a value. They remove the key's lease, so `lease` is never harmless. */
  replace: checkOf<TtlOptions>({ ttlMs: "unchecked", ...callKinds }, {
    rejected: { ...conditions, lease: leasing },
    tolerates: isLockOption,
  }),
  /** The other calls that write a value. */
  write: checkOf<CallOptions>(callKinds, {
    rejected: { ...conditions, ttlMs: expiring, lease: expiring },
    tolerates: isLifetimeOption,
  }),
  delete: checkOf<CallOptions>(callKinds, {
    rejected: { ...conditions, prefix: "use deletePrefix" },
    // A string is the prefix of the range in which the key was found.
    tolerates: (name, value) => name === "prefix" && typeof value === "string",
  }),
  deletePrefix: checkOf<CallOptions>(callKinds, {
    rejected: { from: wholePrefix, to: wholePrefix, limit: wholePrefix },
    // In the options of a range, it is the size of a page.
    tolerates: (name, _value, options) => name === "limit" && typeof options["prefix"] === "string",
  }),
  get: checkOf<GetOptions>(getKinds, { toleratesIndex: true }),
  count: checkOf<CountOptions>({ ...keyRangeKinds, ...getKinds }),
  range: checkOf<RangeOptions>({
    ...keyRangeKinds,
    limit: "unchecked",
    reverse: "boolean",
    cursor: "string",
    ...getKinds,
  }),
  sizes: checkOf<SizesOptions>({ prefix: "string", separators: "string", ...getKinds }),
  snapshot: checkOf<SnapshotOptions>({
    prefix: "string",
    ttls: "boolean",
    signal: "signal",
    onOpenKvEntry: "function",
  }),
  lease: checkOf<LeaseOptions>({ ttlMs: "unchecked", ...callKinds }),
  /** The calls that take only a signal. */
  signal: checkOf<Pick<CallOptions, "signal">>({ signal: "signal" }),
} as const;
