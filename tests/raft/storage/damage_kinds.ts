/**
 * The kinds of damage to a directory. Each kind yields a sequence of cases: one per offset, bit or sector.
 *
 * @module
 */
import { type Damage, type Files, sectorBytes, type TornShape } from "./damage.ts";

/** A way to damage a directory. */
export interface DamageKind {
  /** The name in the result table. */
  readonly name: string;
  /** Yields every case of this kind. The cases are generated lazily, because there are many. */
  readonly damages: (files: Files) => Iterable<Damage>;
}

/** A sector of a file. */
interface Sector {
  readonly file: string;
  readonly offset: number;
  readonly bytes: Uint8Array;
}

/** Returns the files that can be damaged. Only the lock file is excluded, because it holds no data. */
function damageable(files: Files): [string, Uint8Array][] {
  return [...files].filter(([name]) => name !== "lock");
}

function sectorsOf(files: Files): Sector[] {
  return damageable(files).flatMap(([file, bytes]) =>
    Array.from({ length: Math.ceil(bytes.length / sectorBytes) }, (_, at) => {
      const offset = at * sectorBytes;
      return { file, offset, bytes: bytes.slice(offset, offset + sectorBytes) };
    })
  );
}

/**
 * Yields the offsets that are worth testing: every offset, except that an all-zero sector contributes only its first
 * offset.
 */
export function* offsets(bytes: Uint8Array): Generator<number> {
  for (let sector = 0; sector < bytes.length; sector += sectorBytes) {
    const end = Math.min(sector + sectorBytes, bytes.length);
    const isEmpty = bytes.subarray(sector, end).every((byte) => byte === 0);
    for (let at = sector; at < (isEmpty ? sector + 1 : end); at++) yield at;
  }
}

function* cuts(files: Files): Generator<Damage> {
  for (const [file, bytes] of damageable(files)) {
    for (const length of offsets(bytes)) {
      yield { what: `${file} cut at ${length}`, changed: new Map([[file, bytes.slice(0, length)]]) };
    }
  }
}

function flippedAt(file: string, bytes: Uint8Array, bit: number): Damage {
  const flipped = bytes.slice();
  flipped[bit >> 3] = (flipped[bit >> 3] ?? 0) ^ (1 << (bit & 7));
  return { what: `${file}, byte ${bit >> 3}, bit ${bit & 7} flipped`, changed: new Map([[file, flipped]]) };
}

function* flips(files: Files): Generator<Damage> {
  for (const [file, bytes] of damageable(files)) {
    for (const at of offsets(bytes)) {
      for (let bit = at * 8; bit < at * 8 + 8; bit++) yield flippedAt(file, bytes, bit);
    }
  }
}

function withSectors(files: Files, sectors: readonly Sector[]): Files {
  const changed = new Map<string, Uint8Array>();
  for (const { file, offset, bytes } of sectors) {
    const copy = changed.get(file) ?? (files.get(file) ?? new Uint8Array(0)).slice();
    copy.set(bytes, offset);
    changed.set(file, copy);
  }
  return changed;
}

function* filledSectors(files: Files, filler: (at: number, old: number) => number, how: string): Generator<Damage> {
  for (const { file, offset, bytes } of sectorsOf(files)) {
    const filled = bytes.map((old, at) => filler(at, old));
    // Skip cases that change nothing, such as zeroing a sector that was already all zeros.
    if (filled.every((byte, at) => byte === bytes[at])) continue;
    const what = `${file}, sector at ${offset} ${how}`;
    yield { what, changed: withSectors(files, [{ file, offset, bytes: filled }]) };
  }
}

function* swappedSectors(files: Files): Generator<Damage> {
  const sectors = sectorsOf(files);
  for (const [slot, one] of sectors.entries()) {
    for (const other of sectors.slice(slot + 1)) {
      const isSame = one.bytes.length !== other.bytes.length || one.bytes.every((byte, at) => byte === other.bytes[at]);
      if (isSame) continue;
      const what = `${one.file}, sector at ${one.offset}, swapped with ${other.file}, sector at ${other.offset}`;
      const swapped = [{ ...one, bytes: other.bytes }, { ...other, bytes: one.bytes }];
      yield { what, changed: withSectors(files, swapped) };
    }
  }
}

function* staleSectors(files: Files): Generator<Damage> {
  const sectors = sectorsOf(files);
  for (const one of sectors) {
    for (const other of sectors) {
      const isSame = one.bytes.length !== other.bytes.length || one.bytes.every((byte, at) => byte === other.bytes[at]);
      if (one === other || isSame) continue;
      const what = `${one.file}, sector at ${one.offset}, holds a copy of ${other.file}, sector at ${other.offset}`;
      yield { what, changed: withSectors(files, [{ ...one, bytes: other.bytes }]) };
    }
  }
}

function* lostFiles(files: Files): Generator<Damage> {
  for (const [file] of damageable(files)) {
    yield { what: `${file} has no bytes`, changed: new Map([[file, new Uint8Array(0)]]) };
  }
}

/** All kinds of damage that apply to a directory whose writes were all acknowledged. */
export const damageKinds: readonly DamageKind[] = [
  { name: "file cut at every offset", damages: cuts },
  { name: "every bit flipped", damages: flips },
  { name: "sector zeroed", damages: (files) => filledSectors(files, () => 0, "zeroed") },
  { name: "sector garbled", damages: (files) => filledSectors(files, (at, old) => old ^ (at * 37 + 85), "garbled") },
  { name: "sectors swapped", damages: swappedSectors },
  { name: "sector misdirected", damages: staleSectors },
  { name: "file emptied", damages: lostFiles },
];

/** Yields damaged versions of an unacknowledged write, as a crash or later disk damage may leave it. */
export function* tornTails({ files, log, start }: TornShape): Generator<Damage> {
  const bytes = files.get(log) ?? new Uint8Array(0);
  for (let length = start; length <= bytes.length; length++) {
    yield { what: `${log} cut at ${length}`, changed: new Map([[log, bytes.slice(0, length)]]) };
    // 0xFE is the filler byte that the log uses for preallocation.
    for (const filler of [0x00, 0xaa, 0xfe, 0xff]) {
      const filled = bytes.slice().fill(filler, length);
      yield { what: `${log} filled with ${filler} from ${length}`, changed: new Map([[log, filled]]) };
      // A later sector reached the disk, but an earlier sector did not.
      const holed = bytes.slice().fill(filler, start, length);
      yield { what: `${log} filled with ${filler} up to ${length}`, changed: new Map([[log, holed]]) };
    }
  }
  for (let bit = start * 8; bit < bytes.length * 8; bit++) yield flippedAt(log, bytes, bit);
}

/** Yields every bit flip in the acknowledged data that precedes an unacknowledged write. */
export function* flipsBeforeTail({ files, log, start }: TornShape): Generator<Damage> {
  const bytes = files.get(log) ?? new Uint8Array(0);
  for (let bit = 0; bit < start * 8; bit++) yield flippedAt(log, bytes, bit);
}
