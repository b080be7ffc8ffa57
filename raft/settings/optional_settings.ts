/**
 * The table of a node's optional settings. `CONTRIBUTING.md` explains how to add one.
 *
 * @module
 */
import type { Flags } from "./flags.ts";
import {
  address,
  count,
  flagValuesOf,
  names,
  oneFlag,
  orNever,
  type Setting,
  type SettingFlag,
  size,
  time,
  withUnit,
} from "./setting.ts";
import { UsageError } from "./usage_error.ts";
import type { BackupSchedule } from "../rsm/admin/scheduled_backups.ts";
import { type ConsoleLogOptions, eventLevels } from "../common/monitoring/events.ts";
import type { NodeOptions } from "../server/options.ts";

/** The optional settings of a node. Each but `log` becomes the server's option of the same name. */
export interface OptionalSettings {
  /** See `NodeOptions.advertise`. */
  readonly advertise?: string | undefined;
  /** See `NodeOptions.preferredLeaders`. */
  readonly preferredLeaders?: readonly string[] | undefined;
  /** See `NodeOptions.nodeKey`. */
  readonly nodeKey?: string | undefined;
  /** Address of the node's HTTP endpoints, `HOST:PORT`. */
  readonly http?: string | undefined;
  /** Maximum number of open client connections. */
  readonly maxConnections?: number | undefined;
  /** Format and level of the node's log output. */
  readonly log?: ConsoleLogOptions | undefined;
  /** See `KvServerOptions.maxRaftState`. */
  readonly maxRaftState?: number | undefined;
  /** See `KvServerOptions.backups`. */
  readonly backups?: BackupSchedule | undefined;
  /** See `KvServerOptions.upgradeAfterMs`. */
  readonly upgradeAfterMs?: number | undefined;
  /** See `KvServerOptions.quotaBytes`. */
  readonly quotaBytes?: number | undefined;
}

/**
 * The commands that offer a setting.
 * - "plainStore": `balsa node`.
 * - "stores": also `balsa shards node`.
 * - "servers": also `balsa mapreduce coordinator`. The option must be one of `NodeOptions`.
 */
type OfferedBy = "plainStore" | "stores" | "servers";

type Definitions = {
  readonly [Name in keyof OptionalSettings]-?: Setting<NonNullable<OptionalSettings[Name]>> & {
    readonly offeredBy: Name extends keyof NodeOptions | "log" ? OfferedBy : Exclude<OfferedBy, "servers">;
  };
};

const logFormats = ["text", "json"] as const;

/** In the order of the help. */
const definitions: Definitions = {
  advertise: {
    offeredBy: "servers",
    ...oneFlag("advertise", address, "HOST:PORT at which others reach this node, if it differs from --listen"),
  },
  preferredLeaders: {
    offeredBy: "servers",
    ...oneFlag("preferredLeaders", names, "Nodes that lead while they are healthy: n1,n2,…; the same on all nodes"),
  },
  nodeKey: {
    offeredBy: "servers",
    flags: [{
      name: "nodeKey",
      placeholder: "file",
      help: "The key that all nodes share, from balsa node-key; several nodes with tokens need it or TLS",
      write: (path) => path,
    }],
    read: (flags) => flags.text("nodeKey") ?? undefined,
  },
  http: {
    offeredBy: "servers",
    ...oneFlag("http", address, "HOST:PORT that serves the status page, /livez, /readyz and /metrics"),
  },
  maxConnections: {
    offeredBy: "servers",
    ...oneFlag("maxConnections", count, "Maximum number of open client connections; 4096 by default"),
  },
  log: {
    offeredBy: "servers",
    flags: [{
      name: "logFormat",
      placeholder: "format",
      help: "Format of the log: text, or json for one object per line",
      choices: logFormats,
      write: ({ format }) => format,
    }, {
      name: "logLevel",
      placeholder: "level",
      help: "Lowest level that the log shows: info, warn or error",
      choices: eventLevels,
      write: ({ level }) => level,
    }],
    read: (flags) => readLogOptions(flags.word("logFormat"), flags.word("logLevel")),
  },
  backups: {
    offeredBy: "plainStore",
    flags: [{
      name: "backups",
      placeholder: "directory",
      help: "Save backups of the cluster in this directory; nodes may share a directory",
      write: ({ directory }) => directory,
    }, {
      name: "backupEvery",
      placeholder: "time",
      help: "Time between two backups, such as 1d; 6h by default",
      write: ({ everyMs }) => withUnit(everyMs, "ms"),
    }, {
      name: "backupKeep",
      placeholder: "count",
      help: "Number of backups to keep; 14 by default",
      write: ({ keep }) => keep,
    }],
    read: readSchedule,
  },
  maxRaftState: {
    offeredBy: "stores",
    ...oneFlag(
      "maxRaftState",
      size(1),
      "Log size at which a snapshot is taken; by default a quarter of the last snapshot, but at least 32MiB",
    ),
  },
  quotaBytes: {
    offeredBy: "stores",
    ...oneFlag(
      "quota",
      size(2 ** 20),
      "Maximum size of the store, up to 64GiB; by default, what fits in the leader's memory",
    ),
  },
  upgradeAfterMs: {
    offeredBy: "stores",
    ...oneFlag(
      "upgradeAfter",
      orNever(time(0)),
      "How long nodes can go back after all run a new release; 10m by default, or never: until balsa upgrade finish",
    ),
  },
};

const rows = Object.entries<Setting<unknown> & { readonly offeredBy: OfferedBy }>(definitions);

/** The flags of all optional settings. */
export const optionalFlags: readonly SettingFlag<never>[] = rows.flatMap(([, { flags }]) => flags);

/** Returns the flags of the settings with this `offeredBy`. */
export function flagsOfferedBy(commands: OfferedBy): readonly SettingFlag<never>[] {
  return rows.flatMap(([, { offeredBy, flags }]) => offeredBy === commands ? flags : []);
}

/** Returns the main flag of an option, in camel case; undefined if the option is not an optional setting. */
export function optionalFlagName(option: string): string | undefined {
  return rows.find(([name]) => name === option)?.[1].flags[0]?.name;
}

/** Reads all optional settings. */
export function readOptionalSettings(flags: Flags): OptionalSettings {
  return Object.fromEntries(rows.map(([name, setting]) => [name, setting.read(flags)]));
}

/** The inverse of {@link readOptionalSettings}: returns the values of the flags by name. */
export function optionalFlagValues(settings: OptionalSettings): Record<string, unknown> {
  return Object.assign({}, ...rows.map(([name, setting]) => flagValuesOf(setting, Reflect.get(settings, name))));
}

function readSchedule(flags: Flags): BackupSchedule | undefined {
  const everyMs = time(1_000).read(flags, "backupEvery");
  const keep = count.read(flags, "backupKeep");
  if (flags.has("backups")) return { directory: flags.directory("backups"), everyMs, keep };
  if (everyMs === undefined && keep === undefined) return undefined;
  throw new UsageError("Cannot save backups: --backups is missing; add --backups DIRECTORY");
}

function readLogOptions(logFormat: string | null, logLevel: string | null): ConsoleLogOptions | undefined {
  if (logFormat === null && logLevel === null) return undefined;
  const format = logFormats.find((known) => known === logFormat);
  if (format === undefined && logFormat !== null) {
    throw new UsageError(`Cannot read --log-format "${logFormat}": write ${logFormats.join(" or ")}`);
  }
  const level = eventLevels.find((known) => known === logLevel);
  if (level === undefined && logLevel !== null) {
    throw new UsageError(`Cannot read --log-level "${logLevel}": write ${eventLevels.join(", ")}`);
  }
  return { format, level };
}
