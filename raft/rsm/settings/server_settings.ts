/**
 * The settings of a node, read from flags. `balsa node` and `nodeFromEnv()` both use this definition.
 *
 * @module
 */
import { readAddress, readPeers, readServers } from "./addresses.ts";
import { bytes, type Flags, milliseconds } from "./flags.ts";
import { UsageError } from "./usage_error.ts";
import type { BackupSchedule } from "../admin/scheduled_backups.ts";
import { type ConsoleLogOptions, eventLevels } from "../../common/monitoring/events.ts";
import type { TlsOptions } from "../../common/platform/tls_files.ts";
import { defaultAddress, singleNodeAt } from "../../server/single_node.ts";

/** The settings of a node. */
export interface ServerSettings {
  /** This node's name. */
  readonly id: string;
  /** The address on which the node listens, `HOST:PORT`. */
  readonly listen: string;
  /** See `NodeOptions.advertise`. */
  readonly advertise?: string | undefined;
  /**
   * For a new cluster: maps the name of each node, including this one, to its address. Cannot be combined with `join`.
   */
  readonly peers?: Readonly<Record<string, string>> | undefined;
  /** Addresses of nodes of a running cluster, `HOST:PORT`. Cannot be combined with `peers`. */
  readonly join?: readonly string[] | undefined;
  /** Whether `id` and `peers` are the defaults of a cluster of one. */
  readonly isSingleNode?: boolean | undefined;
  /** See `NodeOptions.preferredLeaders`. */
  readonly preferredLeaders?: readonly string[] | undefined;
  /** The node's data directory. */
  readonly dataDir: string;
  /** The cluster's name; nodes of different clusters refuse each other. */
  readonly clusterName: string;
  /** Whether the node may listen on a non-loopback address without authentication. */
  readonly isInsecure: boolean;
  /** Address of the node's HTTP endpoints, `HOST:PORT`. */
  readonly http?: string | undefined;
  /** Maximum number of open client connections. */
  readonly maxConnections?: number | undefined;
  /** Format and level of the node's log output. */
  readonly log?: ConsoleLogOptions | undefined;
  /** Files for TLS; none by default. */
  readonly tls?: TlsOptions | undefined;
  /** See `KvServerOptions.maxRaftState`. */
  readonly maxRaftState?: number | undefined;
  /** See `KvServerOptions.backups`. */
  readonly backups?: BackupSchedule | undefined;
  /** See `KvServerOptions.upgradeAfterMs`. */
  readonly upgradeAfterMs?: number | undefined;
  /** See `KvServerOptions.quotaBytes`. */
  readonly quotaBytes?: number | undefined;
}

/** The settings that take a value, under the names that {@link Flags} uses. */
export const settingNames: readonly string[] = [
  "id",
  "listen",
  "advertise",
  "peers",
  "join",
  "preferredLeaders",
  "data",
  "cluster",
  "http",
  "maxConnections",
  "logFormat",
  "logLevel",
  "backups",
  "backupEvery",
  "backupKeep",
  "maxRaftState",
  "upgradeAfter",
  "quota",
  "tlsCert",
  "tlsKey",
  "tlsCa",
];

/** The values of `--log-format`. */
export const logFormats = ["text", "json"] as const;

/** A node without any of these settings is a cluster of one. */
const memberSettings = ["id", "peers", "join"];

/** Returns the names of the settings that a node needs, besides `peers` or `join`. */
export function requiredSettings(isGiven: (name: string) => boolean): readonly string[] {
  return memberSettings.some(isGiven) ? ["id", "listen", "data"] : ["data"];
}

/** Reads the flags of a server. Some invalid combinations are detected only later, when the server starts. */
export function readNodeSettings(flags: Flags): ServerSettings {
  const dataDir = flags.directory("data");
  const http = flags.text("http");
  const advertise = flags.text("advertise");
  if (dataDir === "") throw new UsageError("Cannot start a node: --data is empty; write a directory");
  return {
    ...readMember(flags),
    advertise: advertise === null ? undefined : readAddress("--advertise", advertise, true),
    preferredLeaders: flags.text("preferredLeaders")?.split(/\s*,\s*/),
    dataDir,
    clusterName: flags.text("cluster") ?? "",
    isInsecure: flags.isSet("insecure"),
    http: http === null ? undefined : readAddress("--http", http, true),
    maxConnections: readCount("--max-connections", flags.text("maxConnections")),
    maxRaftState: flags.amount("maxRaftState", bytes, 1, Number.MAX_SAFE_INTEGER) ?? undefined,
    backups: readSchedule(flags),
    upgradeAfterMs: flags.text("upgradeAfter") === "never"
      ? Infinity
      : flags.amount("upgradeAfter", milliseconds, 0, Number.MAX_SAFE_INTEGER) ?? undefined,
    quotaBytes: flags.amount("quota", bytes, 2 ** 20, Number.MAX_SAFE_INTEGER) ?? undefined,
    tls: readTls(flags),
    ...readLogOptions(flags.text("logFormat"), flags.text("logLevel")),
  };
}

function readMember(flags: Flags): Pick<ServerSettings, "id" | "listen" | "peers" | "join" | "isSingleNode"> {
  if (!memberSettings.some((name) => flags.has(name))) {
    return singleNodeAt(readAddress("--listen", flags.text("listen") ?? defaultAddress, true));
  }
  return {
    id: flags.needed("id"),
    listen: readAddress("--listen", flags.needed("listen"), true),
    ...readContacts(flags.text("peers"), flags.text("join")),
  };
}

function readSchedule(flags: Flags): BackupSchedule | undefined {
  const everyMs = flags.amount("backupEvery", milliseconds, 1_000, Number.MAX_SAFE_INTEGER) ?? undefined;
  const keep = readCount("--backup-keep", flags.text("backupKeep"));
  if (flags.has("backups")) return { directory: flags.directory("backups"), everyMs, keep };
  if (everyMs === undefined && keep === undefined) return undefined;
  throw new UsageError("Cannot save backups: --backups is missing; add --backups DIRECTORY");
}

function readCount(flag: string, text: string | null): number | undefined {
  if (text === null) return undefined;
  if (/^[1-9]\d{0,14}$/.test(text)) return Number(text);
  throw new UsageError(`Cannot read ${flag} "${text}": write a whole number, 1 or more`);
}

function readLogOptions(logFormat: string | null, logLevel: string | null): Pick<ServerSettings, "log"> {
  if (logFormat === null && logLevel === null) return {};
  const format = logFormats.find((known) => known === logFormat);
  if (format === undefined && logFormat !== null) {
    throw new UsageError(`Cannot read --log-format "${logFormat}": write ${logFormats.join(" or ")}`);
  }
  const level = eventLevels.find((known) => known === logLevel);
  if (level === undefined && logLevel !== null) {
    throw new UsageError(`Cannot read --log-level "${logLevel}": write ${eventLevels.join(", ")}`);
  }
  return { log: { format, level } };
}

function readContacts(peers: string | null, join: string | null): Pick<ServerSettings, "peers" | "join"> {
  if (peers !== null && join !== null) {
    throw new UsageError(
      "Cannot start a node with both --peers and --join: --peers starts a new cluster, --join joins a running one",
    );
  }
  if (peers !== null) return { peers: readPeers(peers) };
  if (join !== null) return { join: readServers(join, "--join") };
  throw new UsageError(
    "Cannot start a node without --peers or --join: for a new cluster, list all its nodes with --peers n1=HOST:PORT,n2=…; " +
      "for a running cluster, list some of its nodes with --join HOST:PORT,…",
  );
}

/** Returns the files for TLS, or undefined if none is given. */
export function readTls(flags: Flags): TlsOptions | undefined {
  const cert = flags.text("tlsCert");
  const key = flags.text("tlsKey");
  const ca = flags.text("tlsCa");
  if (cert !== null && key !== null && ca !== null) return { cert, key, ca };
  const missing = Object.entries({ "--tls-cert": cert, "--tls-key": key, "--tls-ca": ca })
    .filter(([, path]) => path === null).map(([flag]) => flag);
  if (missing.length === 3) return undefined;
  throw new UsageError(
    `Cannot use TLS without ${missing.join(" and ")}: --tls-cert, --tls-key and --tls-ca must be given together`,
  );
}
