/**
 * Opens the archive of a release, independently of the real date and of free ports.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { extract } from "npm:tar@8.2.9";
import { realPlatform } from "../../../mod.ts";
import { adoptDataDirectory, type Listener, type Network, openBackup, restoreBackup } from "../../../raft/mod.ts";
import { readMeta, writeMeta } from "../../../raft/storage/meta.ts";
import { type SoleNode, soleNode } from "./stages.ts";
import { archiveOf } from "../releases.ts";

/** Maps the member addresses in the stored data to free ports, so that no test depends on a fixed port. */
class StoredAddresses implements Network {
  readonly #addresses = new Map<string, string>();

  async listen(address: string, accept: Parameters<Network["listen"]>[1]): Promise<Listener> {
    const listener = await realPlatform.network.listen("127.0.0.1:0", accept);
    this.#addresses.set(address, listener.address);
    return { address, close: () => listener.close() };
  }

  async connect(address: string, options?: Parameters<Network["connect"]>[1]): ReturnType<Network["connect"]> {
    const found = this.#addresses.get(address);
    if (found === undefined) throw new Error(`nothing is listening on ${address} yet`);
    return await realPlatform.network.connect(found, options);
  }
}

/** The options of a node that opens stored data. */
export type StoredNode = SoleNode & StoredData["node"] & { readonly dataDir: string };

/** An unpacked copy of a release's data. */
export class StoredData implements AsyncDisposable {
  /** Options for all nodes. */
  readonly node: { readonly platform: typeof realPlatform; readonly onEvent: () => void };
  /** Options for all clients. */
  readonly client = { network: new StoredAddresses() };

  private constructor(readonly directory: string, ageMs: number) {
    const { clock } = realPlatform;
    // Set the clock back to when the data was written, so that nothing in it has expired or is due.
    const platform = { ...realPlatform, ...this.client, clock: { ...clock, wallMs: () => clock.wallMs() - ageMs } };
    this.node = { platform, onEvent() {} };
  }

  /** Unpacks the archive. The nodes' clock starts `laterMs` after the data was written, whatever the real date is. */
  static async of(release: string, { laterMs = 0 } = {}): Promise<StoredData> {
    const directory = await Deno.makeTempDir({ prefix: "balsa-release-" });
    const archive = fileURLToPath(archiveOf(release, "data.tgz"));
    await extract({ file: archive, cwd: directory, strip: 1, strict: true });
    // `extract` restores the time at which the file was written.
    const { mtime } = await Deno.stat(`${directory}/store.backup`);
    return new StoredData(directory, Date.now() - Number(mtime) - laterMs);
  }

  /** Creates a directory for the data of a format that no release has recorded yet. */
  static async empty(): Promise<StoredData> {
    return new StoredData(await Deno.makeTempDir({ prefix: "balsa-release-" }), 0);
  }

  /**
   * Adopts a node's directory, as `balsa disk adopt` does, and returns its path. A node refuses to start on a copied
   * directory that has not been adopted.
   */
  async nodeAt(path: string): Promise<string> {
    await adoptDataDirectory(`${this.directory}/${path}`);
    return `${this.directory}/${path}`;
  }

  /**
   * Returns the options for the only node of a cluster, whose data is in `folder/id`. The copy is made to pass for the
   * original, because adopting it would switch its cluster version.
   */
  async soleNodeIn(folder: string, id: string, n: number): Promise<StoredNode> {
    const dataDir = `${this.directory}/${folder}/${id}`;
    const fileSystem = realPlatform.fileSystem(dataDir);
    await writeMeta(fileSystem, (await readMeta(fileSystem)).meta);
    return { ...this.node, ...soleNode(id, n), dataDir };
  }

  /** Restores a backup, and returns the options for the only node of the new cluster. */
  async restored(backup: string): Promise<StoredNode> {
    const node = { ...this.node, ...soleNode("n1", 1), dataDir: `${this.directory}/restored` };
    const { id, peers, platform, dataDir } = node;
    await restoreBackup(await openBackup(`${this.directory}/${backup}`), { id, peers, platform, dataDir });
    return node;
  }

  /** Returns the expected values that `write.ts` recorded in a JSON file. */
  async facts<Facts>(path: string): Promise<Facts> {
    return JSON.parse(await Deno.readTextFile(`${this.directory}/${path}`));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Deno.remove(this.directory, { recursive: true });
  }
}
