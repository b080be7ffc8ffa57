/**
 * A local imitation of JSR for installation tests. It serves Balsa, and the packages in `without_jsr/` that stand in
 * for Balsa's JSR dependencies.
 *
 * @module
 */
import { freePorts } from "../../support/free_ports.ts";

const root = new URL("../../../", import.meta.url);

/** The relevant fields of a package's `deno.json`. */
interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly exports: string | Readonly<Record<string, string>>;
}

async function readManifest(folder: URL): Promise<Manifest> {
  return JSON.parse(await Deno.readTextFile(new URL("deno.json", folder)));
}

/** Returns the directory of each package, by package name. */
async function findPackages(): Promise<Map<string, URL>> {
  const folders = [root];
  for await (const { name, isDirectory } of Deno.readDir(new URL("without_jsr/", root))) {
    if (isDirectory) folders.push(new URL(`without_jsr/${name}/`, root));
  }
  return new Map(
    await Promise.all(folders.map(async (folder) => [(await readManifest(folder)).name, folder] as const)),
  );
}

/** Returns the paths of a package's files. Like `deno publish`, it includes only files that git tracks. */
async function filesOf(folder: URL): Promise<string[]> {
  const { stdout } = await new Deno.Command("git", { args: ["ls-files", "*.ts", "deno.json"], cwd: folder }).output();
  return new TextDecoder().decode(stdout).trim().split("\n").filter((path) => !/^(?:tests|without_jsr)\//.test(path));
}

/** Returns the registry's metadata for a version: its exports, and the size and checksum of each file. */
async function describeVersion(folder: URL): Promise<unknown> {
  const { exports } = await readManifest(folder);
  const manifest = Object.fromEntries(
    await Promise.all((await filesOf(folder)).map(async (path) => {
      const bytes = await Deno.readFile(new URL(path, folder));
      const checksum = new Uint8Array(await crypto.subtle.digest("SHA-256", bytes)).toHex();
      return [`/${path}`, { size: bytes.length, checksum: `sha256-${checksum}` }];
    })),
  );
  return { manifest, exports: typeof exports === "string" ? { ".": exports } : exports };
}

/** Serves the registry on loopback. To make Deno use the registry, set `JSR_URL` to its address. */
export async function serveJsr(): Promise<Deno.HttpServer<Deno.NetAddr>> {
  const packages = await findPackages();
  const [port = 0] = freePorts(1);
  return Deno.serve({ hostname: "127.0.0.1", port, onListen: () => {} }, async (request) => {
    const [, name = "", path = ""] = /^\/(@[^/]+\/[^/]+)\/(.*)$/.exec(new URL(request.url).pathname) ?? [];
    const folder = packages.get(name);
    if (folder === undefined) return new Response("no such package", { status: 404 });
    const { version } = await readManifest(folder);
    if (path === "meta.json") return Response.json({ latest: version, versions: { [version]: {} } });
    if (path === `${version}_meta.json`) return Response.json(await describeVersion(folder));
    const text = await Deno.readTextFile(new URL(path.slice(version.length + 1), folder)).catch(() => null);
    const type = path.endsWith(".json") ? "application/json" : "application/typescript";
    return new Response(text, { status: text === null ? 404 : 200, headers: { "content-type": type } });
  });
}
