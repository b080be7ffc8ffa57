/**
 * Reads a node's options from the `BALSA_*` environment variables. The names, syntax and validation are the same as for
 * the `balsa node` command.
 *
 * @module
 */
import process from "node:process";
import { requestKindOf } from "./permissions.ts";
import { didYouMean } from "./spelling.ts";
import { dashed, Flags } from "./flags.ts";
import { optionalFlags } from "./optional_settings.ts";
import { readNodeSettings, settingNames, switchNames } from "./server_settings.ts";
import { type KnownTo, numericPlaceholders } from "./setting.ts";
import { parseVariable, plainNumber, type SettingValue } from "./syntax.ts";
import { UsageError } from "./usage_error.ts";
import type { BackupSchedule } from "../rsm/admin/scheduled_backups.ts";
import { type NodeOptions, NodeOptionsError } from "../server/options.ts";
import { withoutKeys } from "../common/errors/secrets.ts";
import { consoleLog } from "../common/monitoring/events.ts";

/** The options that {@link nodeFromEnv} returns. Both `replicate()` and `KvServer.start` accept them. */
export interface EnvNodeOptions extends NodeOptions {
  /** From `BALSA_TOKEN`. */
  readonly token?: string;
  /** From `BALSA_MAX_RAFT_STATE`. */
  readonly maxRaftState?: number;
  /** From `BALSA_UPGRADE_AFTER`. */
  readonly upgradeAfterMs?: number;
  /** From `BALSA_QUOTA`. It applies to a store and to `replicate()`. */
  readonly quotaBytes?: number;
  /** From `BALSA_BACKUPS`, `BALSA_BACKUP_EVERY` and `BALSA_BACKUP_KEEP`. */
  readonly backups?: BackupSchedule;
}

/** The defaults of a single node would override the `id` and `peers` in `{ ...defaults, ...nodeFromEnv() }`. */
const requiredNames = ["id", "listen", "data"];
const numericNames = optionalFlags
  .filter(({ placeholder }) => numericPlaceholders.some((numeric) => numeric === placeholder))
  .map(({ name }) => name);

/** The settings of `balsa node` that are not options of a node, and what a program does instead. */
const unsupportedSettings: readonly (readonly [names: readonly string[], advice: string])[] = [
  [["api", "api-origins", "api-hosts", "api-retention"], "to serve the HTTP API, mount HttpApi in your own server"],
  [["config"], "put each of the file's settings in its own variable"],
];

/**
 * Returns a node's options from the variables that `balsa node` reads: `BALSA_ID`, `BALSA_LISTEN`, `BALSA_DATA`,
 * `BALSA_PEERS` or `BALSA_JOIN`, and so on. If a variable is unset, its option is omitted. The node logs its events if
 * `BALSA_LOG_LEVEL` or `BALSA_LOG_FORMAT` is set. Throws a {@link NodeOptionsError} that names the invalid variable.
 *
 * The first three variables are required. To give one a default, pass `{ BALSA_DATA: "./data", ...process.env }`.
 *
 * It refuses `BALSA_CONFIG`, `BALSA_API` and the other `BALSA_API_*` settings, which only `balsa node` can apply. It
 * also refuses a variable that looks like a misspelt setting, if it may list the environment.
 *
 * @example Variables from an object instead of the process
 * ```ts
 * import { nodeFromEnv } from "@balsa/balsa";
 *
 * const env = { BALSA_ID: "n1", BALSA_LISTEN: "127.0.0.1:7001", BALSA_JOIN: "127.0.0.1:7002", BALSA_DATA: "./data" };
 * console.log(nodeFromEnv(env).dataDir); // ./data
 * ```
 */
export function nodeFromEnv(env: Readonly<Record<string, string | undefined>> = process.env): EnvNodeOptions {
  if (typeof env !== "object" || env === null) {
    throw new NodeOptionsError("Cannot call nodeFromEnv(): `env` must be an object of variables, or be left out");
  }
  try {
    const flags = flagsFrom(env);
    refuseUnsupported(env);
    const names = [...settingNames, ...switchNames, "token", ...unsupportedSettings.flatMap(([names]) => names)];
    refuseMisspelt(mayRead(env) ? Object.keys(env) : [], names.map(dashed));
    requireSettings(flags);
    const { isInsecure, clusterName, log, ...settings } = readNodeSettings(flags);
    const options = {
      ...settings satisfies KnownTo<EnvNodeOptions, typeof settings>,
      clusterName: clusterName || undefined,
      insecure: isInsecure || undefined,
      token: flags.text("token") ?? undefined,
      onEvent: log && consoleLog(log),
    };
    // Omit undefined properties, which would override the defaults in `{ ...defaults, ...nodeFromEnv() }`.
    const given = Object.entries(options).filter(([, value]) => value !== undefined);
    return Object.fromEntries(given) as unknown as EnvNodeOptions;
  } catch (error) {
    throw error instanceof UsageError ? new NodeOptionsError(withVariables(error.message)) : error;
  }
}

/** Call it after {@link flagsFrom}, when the user has answered Deno's prompt for the environment. */
function refuseUnsupported(env: Readonly<Record<string, string | undefined>>): void {
  for (const [names, advice] of unsupportedSettings) {
    const given = names.map(variableOf).filter((variable) => isSet(env, variable));
    if (given.length === 0) continue;
    throw new UsageError(`Cannot use ${given.join(", ")}, which only balsa node reads: unset it; ${advice}`);
  }
}

/** A variable that may not be read counts as unset, because a program's `--allow-env` need not list it. */
function isSet(env: Readonly<Record<string, string | undefined>>, variable: string): boolean {
  return mayRead(env, { variable }) && String(env[variable] ?? "").trim() !== "";
}

/** Whether a variable, or by default all of them, can be read without a prompt. */
function mayRead(env: object, scope: { readonly variable?: string } = {}): boolean {
  const needsPermission = typeof Deno !== "undefined" && env === process.env;
  return !needsPermission || Deno.permissions.querySync({ name: "env", ...scope }).state === "granted";
}

/** Matches the variables that Kubernetes defines for a service. */
const serviceVariable = /_(?:SERVICE|PORT)(?:_|$)/;

/** Returns the `BALSA_` variables that belong neither to the settings `names` nor to Kubernetes. */
export function unknownVariables(variables: readonly string[], names: readonly string[]): string[] {
  const known = names.map(variableOf);
  return variables.filter((name) => name.startsWith("BALSA_") && !known.includes(name) && !serviceVariable.test(name));
}

/**
 * Throws if a variable looks like a misspelling of one of the settings `names`. Other unknown variables are ignored,
 * because they may belong to other programs.
 */
export function refuseMisspelt(variables: readonly string[], names: readonly string[]): void {
  for (const name of unknownVariables(variables, names)) {
    // BALSA_PID resembles a short setting by chance, and BALSA_SERVERS_EU extends one on purpose.
    const candidates = names.map(variableOf).filter((known) =>
      known.length > "BALSA_API".length && !name.startsWith(`${known}_`)
    );
    // `didYouMean` tolerates more typos the greater its length argument is. The prefix "BALSA_" is left out of that
    // length, because otherwise every short variable name would count as a misspelt setting.
    const hint = didYouMean(name, candidates, name.length - "BALSA_".length);
    if (hint !== "") throw new UsageError(`The variable ${name} is not a setting;${hint} Rename or unset it`);
  }
}

/**
 * Reads each variable by name instead of listing the environment, so that a Deno program needs `--allow-env` only for
 * `BALSA_*`.
 */
function flagsFrom(env: Readonly<Record<string, string | undefined>>): Flags {
  const given: Record<string, string | boolean> = {};
  for (const name of [...settingNames, "token", ...switchNames]) {
    const variable = variableOf(dashed(name));
    if (typeof Deno !== "undefined" && env === process.env) requestKindOf([{ name: "env", variable }]);
    const text = readVariable(variable, env[variable])?.items[0];
    if (text === undefined) continue;
    if (switchNames.includes(name)) given[name] = readSwitch(variable, text);
    else given[name] = numericNames.includes(name) ? plainNumber(text) : text;
  }
  return new Flags(given);
}

function requireSettings(flags: Flags): void {
  const missing = requiredNames.filter((name) => !flags.has(name)).map(variableOf);
  if (missing.length === 0) return;
  const contacts = flags.has("peers") || flags.has("join") ? "" : ", as well as BALSA_PEERS or BALSA_JOIN";
  throw new UsageError(`Cannot start a node: set ${missing.join(", ")} in the environment${contacts}`);
}

/** Replaces each flag in a message with its environment variable, such as `--tls-ca` with `BALSA_TLS_CA`. */
function withVariables(message: string): string {
  const names = settingNames.map(dashed);
  return message.replace(/--([a-z-]+)/g, (flag, name) => names.includes(name) ? variableOf(name) : flag);
}

/** Returns the variable for a flag's name, such as `BALSA_TLS_CA` for `tls-ca`. */
export function variableOf(name: string): string {
  return `BALSA_${name.toUpperCase().replaceAll("-", "_")}`;
}

/** Parses the value of an environment variable. An empty variable counts as unset, as in other programs. */
export function readVariable(name: string, value: string | undefined): SettingValue | undefined {
  const written = String(value ?? "").trim();
  if (written === "") return undefined;
  return parseVariable(written, (problem) => {
    throw new UsageError(`Cannot use ${name}: ${withoutKeys(problem)}`);
  });
}

/** Parses a boolean setting. `place` names the setting in the error message. */
export function readSwitch(place: string, value: string): boolean {
  if (/^(?:true|1)$/i.test(value)) return true;
  if (/^(?:false|0)$/i.test(value)) return false;
  throw new UsageError(`Cannot use ${place}: it is ${JSON.stringify(value)}; write true or false`);
}
