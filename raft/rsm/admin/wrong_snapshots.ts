/**
 * Finds and replaces the *wrong snapshots* of a stopped store or shard group. Their checksums are correct, but they
 * cannot be restored, because the state was already corrupt when they were saved. No file is deleted here.
 *
 * @module
 */
import { type EntryId, isSameEntry, type SnapshotMeta } from "../../core/types.ts";
import { currentVersion } from "../../core/version.ts";
import { CborError } from "../../common/encoding/cbor.ts";
import { ShapeError } from "../../common/encoding/fields.ts";
import { encodeSnapshotHeader, openSnapshot } from "../../common/encoding/snapshot_header.ts";
import { type FileSystem, isCorruptError, StorageError } from "../../common/ports/file_system.ts";
import { kindsOfSnapshot } from "../../legacy/machine_kind.ts";
import { skippingBadSectors } from "../../storage/bad_sectors.ts";
import { configurationOf, readDirectory } from "../../storage/directory.ts";
import { lockToRead } from "../../storage/examine.ts";
import { damagedPrefix, metaName, savingName, snapshotName } from "../../storage/file_names.ts";
import { type Meta, readMeta } from "../../storage/meta.ts";
import { removeIfPresent } from "../../storage/missing_files.ts";
import { SnapshotFile, SnapshotFileWriter } from "../../storage/snapshot_file.ts";
import { openSnapshots, snapshotNames } from "../../storage/snapshot_store.ts";
import type { StateMachine } from "../machine/state_machine.ts";

/** A machine whose failed restore leaves its state unchanged. */
export type AnyMachine = StateMachine<unknown, unknown, never, unknown>;

/** A snapshot's file name, and why it cannot be restored. */
export interface WrongSnapshot {
  readonly name: string;
  readonly reason: string;
}

/** Restores a snapshot, and returns null unless it is wrong. Throws if it is damaged, or is another machine's. */
export async function tryRestore(machine: AnyMachine, file: SnapshotFile): Promise<WrongSnapshot | null> {
  try {
    await machine.restore((await openSnapshot(file.chunks())).chunks);
    return null;
  } catch (error) {
    const isInvalid = error instanceof ShapeError || error instanceof CborError;
    if (isInvalid && await isOfStore(file)) return { name: file.name, reason: error.message };
    throw error;
  }
}

async function isOfStore(file: SnapshotFile): Promise<boolean> {
  const [kind] = await kindsOfSnapshot(file.chunks());
  return kind === "store" || kind === "group";
}

/** Loads the snapshot from which a store would start, and returns it if it is wrong. Ignores damaged files. */
export async function findWrongSnapshot(
  disk: FileSystem,
  create: (clusterName: string) => AnyMachine,
): Promise<WrongSnapshot | null> {
  const names = await disk.list().catch((): string[] => []);
  if (!names.includes(metaName) || snapshotNames(names).length === 0) return null;
  using _lock = await lockToRead(disk);
  const fileSystem = skippingBadSectors(disk);
  const meta = (await readMeta(fileSystem).catch(nullIfCorrupt))?.meta;
  if (meta === undefined || !mayBeStore(meta)) return null;
  const { intact } = await openSnapshots(fileSystem, names, meta.memberId);
  try {
    const [newest] = intact;
    if (newest === undefined || newest.snapshot.configuration.version > currentVersion) return null;
    return await isOfStore(newest) ? await tryRestore(create(meta.clusterName), newest) : null;
  } finally {
    for (const file of intact) file.close();
  }
}

/** A recovery without a meta file leaves the cluster's name open, and with it the kind of machine. */
function mayBeStore({ clusterName, machineKind }: Meta): boolean {
  return clusterName !== "" && machineKind !== "log" && machineKind !== "custom";
}

function nullIfCorrupt(error: unknown): null {
  if (isCorruptError(error)) return null;
  throw error;
}

/** Renames snapshots to `damaged-…`. The caller has proved that the other files give the same state. */
export async function setSnapshotsAside(fileSystem: FileSystem, wrong: readonly WrongSnapshot[]): Promise<void> {
  using _lock = await fileSystem.lock();
  await setAside(fileSystem, wrong.map(({ name }) => name));
}

/**
 * Makes a machine's state at the end of the log the only snapshot, and keeps the others as `damaged-…`. Recover the
 * directory first, because no former member has this state. One rename commits the change, so a crash leaves either the
 * wrong snapshots or a store that starts.
 */
export async function replaceSnapshots(
  fileSystem: FileSystem,
  machine: AnyMachine,
  { last, clusterTimeMs }: { readonly last: EntryId; readonly clusterTimeMs: number },
): Promise<void> {
  using _lock = await fileSystem.lock();
  const { meta } = await readMeta(fileSystem);
  const content = await readDirectory(fileSystem, meta);
  const name = snapshotName(last);
  try {
    if (!isSameEntry(content.log.last, last)) {
      throw new StorageError("io", `Cannot recover ${fileSystem.directory}: its log has changed meanwhile; try again`);
    }
    const namesake = content.found.intact.find((file) => file.name === name);
    if (namesake) await save(fileSystem, meta, damagedPrefix + name, namesake.snapshot, namesake.chunks());
  } finally {
    for (const file of content.found.intact) file.close();
  }
  async function* chunks(): AsyncGenerator<Uint8Array> {
    // Every later member begins with this snapshot or a descendant, so the replicas' digest can start anywhere.
    yield encodeSnapshotHeader({ clusterTimeMs, applied: last, replicaDigest: 0, machineDigest: null });
    yield* machine.snapshot().chunks();
  }
  await save(fileSystem, meta, name, { last, configuration: configurationOf(content) }, chunks());
  await setAside(fileSystem, snapshotNames(content.names).filter((other) => other !== name));
}

async function save(
  fileSystem: FileSystem,
  { memberId }: Meta,
  name: string,
  snapshot: SnapshotMeta,
  chunks: AsyncIterable<Uint8Array>,
): Promise<void> {
  const writer = await SnapshotFileWriter.create(fileSystem, savingName, memberId, snapshot);
  try {
    for await (const chunk of chunks) await writer.write(chunk);
  } catch (error) {
    writer.close();
    await removeIfPresent(fileSystem, savingName);
    throw error;
  }
  await writer.finish();
  const written = await SnapshotFile.open(fileSystem, savingName, memberId, snapshot.last);
  await written.verify().finally(() => written.close());
  await fileSystem.rename(savingName, name);
  await fileSystem.syncDirectory();
}

async function setAside(fileSystem: FileSystem, names: readonly string[]): Promise<void> {
  for (const name of names) await fileSystem.rename(name, damagedPrefix + name);
  await fileSystem.syncDirectory();
}
