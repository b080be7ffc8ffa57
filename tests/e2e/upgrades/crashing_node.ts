/**
 * A node that kills itself at a chosen point of its first compact snapshot, whether it writes or receives that.
 * Arguments: the URL of a release's `mod.ts`, the server's options as JSON, and optionally a {@link CrashPoint}.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import type * as balsa from "../../../mod.ts";
import type { FileSystem } from "../../../raft/common/ports/file_system.ts";

/** In the order in which a node reaches them. */
export type CrashPoint = "beforeWrite" | "duringWrite" | "beforeRename" | "afterRename";

const [release = "", options = "", point] = Deno.args;
const { KvServer, realPlatform }: typeof balsa = await import(release);

async function crashAt(reached: CrashPoint): Promise<void> {
  if (reached !== point) return;
  console.error(`crashing ${point}`);
  Deno.kill(Deno.pid, "SIGKILL");
  await new Promise(() => {});
}

function crashing(files: FileSystem): FileSystem {
  const compactNames = new Set<string>();
  const open = files.open.bind(files);
  const rename = files.rename.bind(files);
  files.open = async (name, options) => {
    const file = await open(name, options);
    if (!name.startsWith("snapshot-")) return file;
    const write = file.write.bind(file);
    file.write = async (offset, bytes) => {
      if (Buffer.from(bytes).includes("balsa-kv\x06")) {
        compactNames.add(name);
        await crashAt("beforeWrite");
        await write(offset, bytes.subarray(0, bytes.length >> 1));
        await crashAt("duringWrite");
      }
      await write(offset, bytes);
    };
    return file;
  };
  files.rename = async (from, to) => {
    if (compactNames.has(from)) await crashAt("beforeRename");
    await rename(from, to);
    if (compactNames.has(from)) await crashAt("afterRename");
  };
  return files;
}

const platform = { ...realPlatform, fileSystem: (path: string) => crashing(realPlatform.fileSystem(path)) };
const server = await KvServer.start({ ...JSON.parse(options), platform });
Deno.addSignalListener("SIGTERM", async () => {
  await server.close();
  Deno.exit(0);
});
