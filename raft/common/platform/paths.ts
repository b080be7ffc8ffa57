/**
 * Lets a relative path keep its meaning when the program changes its working directory. Call these functions before the
 * first `await`.
 *
 * @module
 */
import { resolve } from "node:path";
import process from "node:process";

/** Returns the absolute path. An invalid path is returned as it is, so that its user reports it. */
export function absolutePath(path: string): string {
  if (typeof path !== "string" || path === "") return path;
  try {
    if (process.platform === "win32") return resolve(path);
    if (path.startsWith("/")) return path;
    // `resolve` would drop "link/..", which the system resolves through the link's target.
    return `${process.cwd().replace(/\/$/, "")}/${path.replace(/^\.\//, "")}`;
  } catch {
    // The working directory was deleted, or this is a web page.
    return path;
  }
}

type TlsPaths = Readonly<Record<"cert" | "key" | "ca", string>>;

/** The absolute paths of pinned TLS options. The options keep the given paths, for messages. */
const absoluteTls = new WeakMap<TlsPaths, TlsPaths>();

/** Returns a copy of the options for which {@link absoluteTlsPaths} always gives the same files. */
export function pinnedTls(tls: TlsPaths): TlsPaths {
  const pinned = { cert: tls.cert, key: tls.key, ca: tls.ca };
  absoluteTls.set(pinned, absoluteTlsPaths(tls));
  return pinned;
}

/** Returns where the TLS files are. */
export function absoluteTlsPaths(tls: TlsPaths): TlsPaths {
  return absoluteTls.get(tls) ?? { cert: absolutePath(tls.cert), key: absolutePath(tls.key), ca: absolutePath(tls.ca) };
}

interface PathOptions {
  readonly tls?: TlsPaths | undefined;
  readonly backups?: { readonly directory: string } | undefined;
}

/** Pins the paths in the options of a node or client. `dataDir` is left to the platform's file system. */
export function withPinnedPaths<Options extends PathOptions>(options: Options): Options {
  const { tls, backups } = options;
  if (!tls && !backups) return options;
  return {
    ...options,
    ...(tls && { tls: pinnedTls(tls) }),
    ...(backups && { backups: { ...backups, directory: absolutePath(backups.directory) } }),
  };
}
