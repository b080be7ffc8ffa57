/**
 * A directory of a simulated disk: the file contents that programs see, and the contents that would survive a power
 * failure.
 *
 * Writes are visible immediately, and durable after a sync. For each unsynced write, a file keeps the bytes that the
 * write replaced. To simulate a power failure, the file first undoes all unsynced writes, newest first, which restores
 * the contents at the last sync. The file then redoes some of those writes, because a real disk may persist unsynced
 * data at any time. A redone write is either whole, or torn at a 512-byte sector boundary, or torn at an arbitrary
 * byte.
 *
 * File names are durable only after the directory has been synced, even if the files themselves were synced.
 *
 * @module
 */
import { Pool } from "../common/encoding/cbor_writer.ts";
import type { SeededRandom } from "./seeded_random.ts";

/**
 * Selects which unsynced changes survive a power failure.
 *
 * - `none`: no change survives.
 * - `all`: every change survives.
 * - `prefix`: the earliest changes survive, and the last of them may be torn.
 * - `random`: each write is independently kept, torn or lost.
 */
export type CrashPolicy = "none" | "all" | "prefix" | "random";

/**
 * Decides whether one unsynced change survives a power failure. `part` is the kind of change: a written sector, a
 * truncation, or a change to a directory entry.
 */
export type Survives = (part: "sector" | "truncation" | "name") => boolean;

/** Number of unsynced changes that power failures have destroyed. */
export interface CrashTally {
  /** Changes lost completely. */
  lost: number;
  /** Writes lost in part. */
  torn: number;
}

/** A change to the directory's entries. */
type NameChange =
  | { readonly kind: "create"; readonly name: string; readonly file: DiskFile }
  | { readonly kind: "rename"; readonly from: string; readonly to: string; readonly file: DiskFile }
  | { readonly kind: "remove"; readonly name: string };

/** An unsynced change to the directory's entries, with its sequence number. */
interface NumberedChange {
  readonly number: number;
  readonly change: NameChange;
}

/** Contents of a directory's files, by name. */
export type DirectoryImage = ReadonlyMap<string, Uint8Array>;

/** Maps names to files, and tracks which entries are durable. */
export class DiskDirectory {
  #names = new Map<string, DiskFile>();
  #durableNames = new Map<string, DiskFile>();
  #pending: NumberedChange[] = [];
  /** Number of changes so far. */
  #changes = 0;
  /** Number of the last change that #durableNames includes. It never exceeds #changes. */
  #durableChange = 0;
  #powerFailures = 0;
  /** Number of times all files were replaced by copies. */
  #copies = 0;
  /** The process that holds the lock. It releases the lock when it dies. */
  lockedBy: string | null = null;
  /** Whether the directory was created. */
  exists = false;
  readonly #disk: number;

  /**
   * `disk` is the number of the disk. It becomes part of each file's identity, a string that distinguishes the original
   * file from a copy.
   */
  constructor(disk: number) {
    this.#disk = disk;
  }

  /** Returns the names, sorted. */
  list(): string[] {
    return [...this.#names.keys()].sort();
  }

  /** Returns the file with that name. */
  find(name: string): DiskFile | undefined {
    return this.#names.get(name);
  }

  /** Total size of all files, in bytes. */
  get bytes(): number {
    let bytes = 0;
    for (const file of this.#names.values()) bytes += file.size;
    return bytes;
  }

  /** Creates an empty file. The change is not durable until the directory is synced. */
  create(name: string): DiskFile {
    const file = new DiskFile(`disk ${this.#disk}, copy ${this.#copies}`);
    this.#change({ kind: "create", name, file });
    return file;
  }

  /** Renames an existing file. The change is not durable until the directory is synced. */
  rename(from: string, to: string, file: DiskFile): void {
    this.#change({ kind: "rename", from, to, file });
  }

  /** Removes a file name. The change is not durable until the directory is synced. */
  remove(name: string): void {
    this.#change({ kind: "remove", name });
  }

  /** Starts a sync; see {@link DiskFile.beginSync}. */
  beginSync(): () => void {
    const covered = new Map(this.#names);
    const lastChange = this.#changes;
    const powerFailures = this.#powerFailures;
    return () => {
      // If a later sync has completed first, it has already made these changes durable.
      if (powerFailures !== this.#powerFailures || lastChange <= this.#durableChange) return;
      this.#durableNames = covered;
      this.#durableChange = lastChange;
      this.#pending = this.#pending.filter((change) => change.number > lastChange);
    };
  }

  /**
   * Simulates a power failure, first for the directory entries and then for the contents of each file. Adds the lost
   * and torn changes to `tally`.
   */
  crash(policy: CrashPolicy, random: SeededRandom, tally: CrashTally): void {
    this.#powerFailures++;
    const files = new Set([...this.#durableNames.values(), ...this.#names.values()]);
    for (const { change } of this.#pending) if (change.kind !== "remove") files.add(change.file);
    const names = new Map(this.#durableNames);
    for (const { change } of this.#survivors(policy, random)) applyChange(names, change);
    this.#pending = [];
    this.#names = names;
    this.#durableNames = new Map(names);
    for (const file of files) {
      const { lost, torn } = file.crash(policy, random);
      tally.lost += lost;
      tally.torn += torn;
    }
  }

  /**
   * Returns the files as they would be after a power failure now, without changing the directory. `survives` decides
   * which unsynced changes are kept.
   */
  afterPowerFailure(survives: Survives): Map<string, Uint8Array> {
    const names = new Map(this.#durableNames);
    for (const { change } of this.#pending) if (survives("name")) applyChange(names, change);
    return new Map([...names].map(([name, file]) => [name, file.afterPowerFailure(survives)]));
  }

  /** Returns a copy of all files, as programs see them. */
  image(): DirectoryImage {
    return new Map(this.list().map((name) => [name, this.#names.get(name)?.read(0, Infinity) ?? new Uint8Array(0)]));
  }

  /**
   * Durably replaces all files. If `isCopy` is true, the files get new identities, as when a backup is restored.
   * Otherwise they keep their identities and only the contents change, as when a disk is corrupted.
   */
  restore(image: DirectoryImage, isCopy = false): void {
    if (isCopy) this.#copies++;
    this.exists = true;
    this.#pending = [];
    this.#names = new Map();
    for (const [name, bytes] of image) {
      const file = new DiskFile(`disk ${this.#disk}, copy ${this.#copies}`);
      file.replace(bytes);
      this.#names.set(name, file);
    }
    this.#durableNames = new Map(this.#names);
  }

  #change(change: NameChange): void {
    applyChange(this.#names, change);
    this.#pending.push({ number: ++this.#changes, change });
  }

  #survivors(policy: CrashPolicy, random: SeededRandom): readonly NumberedChange[] {
    switch (policy) {
      case "none":
        return [];
      case "all":
        return this.#pending;
      case "prefix":
        return this.#pending.slice(0, random.integer(this.#pending.length + 1));
      case "random":
        return this.#pending.filter(() => random.chance(0.5));
    }
  }
}

function applyChange(names: Map<string, DiskFile>, change: NameChange): void {
  switch (change.kind) {
    case "create":
      names.set(change.name, change.file);
      return;
    case "rename":
      if (names.get(change.from) === change.file) names.delete(change.from);
      names.set(change.to, change.file);
      return;
    case "remove":
      names.delete(change.name);
      return;
  }
}

/** Disks write whole sectors of this size. */
const sectorBytes = 512;

/** An unsynced write or truncation. */
interface PendingChange {
  /** Offset of the change in the file. */
  readonly offset: number;
  /** The written bytes; empty for a truncation. */
  readonly bytes: Uint8Array;
  /** The previous contents that the change replaced, starting at `offset`. */
  readonly before: Uint8Array;
  readonly sizeBefore: number;
  readonly sizeAfter: number;
  /**
   * Set if a sync failed while the change was unsynced. The change is then *dropped*: it stays visible, but no later
   * sync makes it durable.
   */
  isDropped: boolean;
}

const noBytes: Uint8Array = new Uint8Array(0);

/** A memory pool for the copies of unsynced writes, which are short-lived. */
const changePool = new Pool();

/** The contents of one file. The file's name is stored in the directory, not here. */
export class DiskFile {
  /** See `StorageFile.identity`. */
  readonly identity: string;
  #content: Uint8Array = new Uint8Array(256);
  #size = 0;
  #pending: PendingChange[] = [];

  /** Creates an empty file. */
  constructor(identity = "") {
    this.identity = identity;
  }

  /** Size of the file in bytes, as programs see it. */
  get size(): number {
    return this.#size;
  }

  /** Returns a copy of up to `length` bytes. */
  read(offset: number, length: number): Uint8Array {
    return this.#content.slice(Math.min(offset, this.#size), Math.min(offset + length, this.#size));
  }

  /** Writes bytes without syncing them. If `offset` is past the end of the file, the gap reads as zeros. */
  write(offset: number, bytes: Uint8Array): void {
    const end = offset + bytes.length;
    this.#pending.push({
      offset,
      bytes: changePool.copy(bytes, 0, bytes.length),
      before: offset < this.#size ? this.#content.slice(offset, Math.min(end, this.#size)) : noBytes,
      sizeBefore: this.#size,
      sizeAfter: Math.max(this.#size, end),
      isDropped: false,
    });
    this.#put(offset, bytes);
  }

  /** Shrinks or extends the file without syncing it. */
  truncate(size: number): void {
    this.#pending.push({
      offset: size,
      bytes: noBytes,
      before: size < this.#size ? this.#content.slice(size, this.#size) : noBytes,
      sizeBefore: this.#size,
      sizeAfter: size,
      isDropped: false,
    });
    this.#resize(size);
  }

  /**
   * Starts a sync, and returns a function that completes it. The sync covers only the changes made before it started.
   * They become durable when the returned function is called, unless the power has failed in the meantime.
   */
  beginSync(): () => void {
    const covered = new Set(this.#pending);
    return () => {
      if (covered.size === 0) return;
      const synced = this.#pending.filter((change) => covered.has(change) && !change.isDropped);
      this.#pending = this.#pending.flatMap((change) => {
        if (change.isDropped) return stillLost(change, synced);
        return covered.has(change) ? [] : [change];
      });
    };
  }

  /** Simulates a failed sync: unsynced changes stay visible, but the next power failure destroys them (fsyncgate). */
  dropUnsynced(): void {
    for (const change of this.#pending) change.isDropped = true;
  }

  /** Simulates a power failure. Returns the number of lost and torn changes. */
  crash(policy: CrashPolicy, random: SeededRandom): CrashTally {
    const pending = this.#pending;
    this.#pending = [];
    for (let index = pending.length - 1; index >= 0; index--) {
      const change = pending[index];
      if (change !== undefined) this.#undo(change);
    }
    const candidates = pending.filter((change) => !change.isDropped);
    const tally: CrashTally = { lost: pending.length - candidates.length, torn: 0 };
    switch (policy) {
      case "none":
        tally.lost = pending.length;
        break;
      case "all":
        candidates.forEach((change) => this.#redo(change));
        break;
      case "prefix": {
        const whole = random.integer(candidates.length + 1);
        candidates.slice(0, whole).forEach((change) => this.#redo(change));
        const torn = candidates[whole];
        if (torn === undefined) break;
        this.#redoTornAtByte(torn, random);
        tally.torn++;
        tally.lost += candidates.length - whole - 1;
        break;
      }
      case "random":
        for (const change of candidates) this.#redoMaybe(change, random, tally);
        break;
    }
    return tally;
  }

  /**
   * Returns the contents as they would be after a power failure now, without changing the file. `survives` decides
   * which unsynced changes are kept.
   */
  afterPowerFailure(survives: Survives): Uint8Array {
    const file = new DiskFile();
    file.#put(0, this.#content.subarray(0, this.#size));
    for (const change of this.#pending.toReversed()) file.#undo(change);
    for (const change of this.#pending) {
      if (change.isDropped) continue;
      if (change.bytes.length > 0) file.#redoSectors(change, () => survives("sector"));
      else if (survives("truncation")) file.#redo(change);
    }
    return file.read(0, Infinity);
  }

  /** Durably replaces the contents, in order to simulate corruption. */
  replace(bytes: Uint8Array): void {
    this.#pending = [];
    this.#content = bytes.slice();
    this.#size = bytes.length;
  }

  #undo(change: PendingChange): void {
    this.#resize(change.sizeBefore);
    this.#content.set(change.before, Math.min(change.offset, change.sizeBefore));
  }

  #redo(change: PendingChange): void {
    if (change.bytes.length === 0) this.#resize(change.sizeAfter);
    else this.#put(change.offset, change.bytes);
  }

  #redoMaybe(change: PendingChange, random: SeededRandom, tally: CrashTally): void {
    const outcome = random.integer(4);
    if (outcome === 0) {
      tally.lost++;
      return;
    }
    if (outcome === 1) return this.#redo(change);
    tally.torn++;
    if (outcome === 2) this.#redoTornAtByte(change, random);
    else this.#redoSomeSectors(change, random);
  }

  /**
   * Redoes a prefix of a write. The file may still grow as if the whole write had survived; the rest of the written
   * range then holds zeros or garbage.
   */
  #redoTornAtByte(change: PendingChange, random: SeededRandom): void {
    if (change.bytes.length === 0) return;
    this.#growMaybe(change, random);
    this.#put(change.offset, change.bytes.subarray(0, random.integer(change.bytes.length)));
  }

  #redoSomeSectors(change: PendingChange, random: SeededRandom): void {
    if (change.bytes.length === 0) return;
    this.#growMaybe(change, random);
    this.#redoSectors(change, () => random.chance(0.5));
  }

  #redoSectors(change: PendingChange, survives: () => boolean): void {
    const end = change.offset + change.bytes.length;
    for (let start = change.offset; start < end;) {
      const next = Math.min(end, (Math.floor(start / sectorBytes) + 1) * sectorBytes);
      if (survives()) this.#put(start, change.bytes.subarray(start - change.offset, next - change.offset));
      start = next;
    }
  }

  /**
   * With probability 0.5, extends the file to the end of the write without storing the written bytes. The added range
   * contains zeros or garbage. This simulates a disk that persisted the new file size but not the data.
   */
  #growMaybe(change: PendingChange, random: SeededRandom): void {
    const end = change.offset + change.bytes.length;
    if (end <= this.#size || random.chance(0.5)) return;
    const start = this.#size;
    this.#resize(end);
    if (random.chance(0.3)) { for (let at = start; at < end; at++) this.#content[at] = random.integer(256); }
  }

  #put(offset: number, bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    const end = offset + bytes.length;
    if (end > this.#size) this.#resize(end);
    this.#content.set(bytes, offset);
  }

  /** Invariant: #content is zero beyond #size. */
  #resize(size: number): void {
    if (size < this.#size) this.#content.fill(0, size, this.#size);
    else if (size > this.#content.length) {
      const larger = new Uint8Array(Math.max(size, 2 * this.#content.length));
      larger.set(this.#content.subarray(0, this.#size));
      this.#content = larger;
    }
    this.#size = size;
  }
}

/**
 * `dropped` is a change whose sync failed, so a power failure must undo it. `synced` are later changes that have just
 * become durable, so they must survive, even where they overlap `dropped`. Returns the parts of `dropped` that `synced`
 * has not overwritten. When these parts are undone, the file keeps the size that it had after the last change in
 * `synced`.
 */
function stillLost(dropped: PendingChange, synced: readonly PendingChange[]): PendingChange[] {
  const size = synced.at(-1)?.sizeAfter;
  if (size === undefined) return [dropped];
  // Where the dropped change extended the file, the previous contents count as zeros.
  const before = new Uint8Array(dropped.bytes.length);
  before.set(dropped.before.subarray(0, before.length));
  let ranges: (readonly [from: number, to: number])[] = [[dropped.offset, dropped.offset + before.length]];
  for (const { offset, bytes } of synced) {
    const end = offset + bytes.length;
    ranges = ranges.flatMap(([from, to]) => [[from, Math.min(to, offset)], [Math.max(from, end), to]] as const);
    ranges = ranges.filter(([from, to]) => from < to);
  }
  return ranges.flatMap(([from, to]): PendingChange[] => {
    const end = Math.min(to, size);
    if (from >= end) return [];
    const part = (bytes: Uint8Array): Uint8Array => bytes.slice(from - dropped.offset, end - dropped.offset);
    return [{ ...dropped, offset: from, bytes: part(dropped.bytes), before: part(before), sizeBefore: size }];
  });
}
