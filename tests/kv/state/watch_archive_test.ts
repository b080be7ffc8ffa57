/**
 * Tests the archive that keeps the changes that no longer fit into the watch history. When the archive is full, it
 * replaces the changes of busy keys with a *gap*, which only records that changes in a key range were discarded. It
 * starts a new *generation* of changes and gaps every minute, and keeps the latest two.
 */
import { assert, assertEquals } from "@std/assert";
import { generationMs } from "../../../kv/state/watch_archive.ts";
import { WatchHistory, type WatchHistoryOptions, type WatchSelection } from "../../../kv/state/watches.ts";
import { seededRandom } from "../../support/seeded_random.ts";
import { slow } from "../../support/slow.ts";

function historyWith(options: WatchHistoryOptions) {
  const history = new WatchHistory(options);
  const record = (keys: readonly string[], bytes = 1): void => {
    for (const key of keys) history.changed(key, { value: "", version: 1, bytes, hash: 0 });
  };
  const write = (keys: readonly string[], { bytes = 1, atMs = 0 } = {}): void => {
    history.begin(history.index + 1, atMs);
    record(keys, bytes);
    history.end();
  };
  /** Reads all changes, a few at a time. */
  const read = (selection: WatchSelection, index: number): string[] | "compacted" => {
    const found: string[] = [];
    for (let from = { index, offset: 0 };;) {
      const reading = history.read(selection, from, 200);
      if (reading.kind === "compacted") return "compacted";
      found.push(...reading.changes.map(({ key, index }) => `${key}@${index}`));
      if (reading.isAll) return found;
      from = reading;
    }
  };
  return { history, record, write, read };
}

const key = (name: string): WatchSelection => ({ isPrefix: false, key: name });
const prefix = (name: string): WatchSelection => ({ isPrefix: true, key: name });

slow.test("watch archive: busy prefixes do not displace the changes of quiet keys between them", () => {
  const random = seededRandom(1);
  const floods: Record<string, (at: number) => readonly [key: string, bytes: number]> = {
    "two keys": (at) => [at % 2 === 0 ? "a" : "z", 1],
    "ascending keys": (at) => [`${at % 2 === 0 ? "app/beats" : "app/log"}/${at}`, 1],
    "random keys": () => [`app/${random() < 0.5 ? "cache" : "users"}/${random().toString(36).slice(2)}`, 1],
    "large values": (at) => [`${at % 2 === 0 ? "app/blobs" : "app/files"}/${at % 500}`, 1024 * 1024],
  };
  for (const [name, flood] of Object.entries(floods)) {
    const { write, read } = historyWith({ maxEvents: 16 });
    for (let at = 1; at <= 20_000; at++) {
      const [busy, bytes] = flood(at);
      if (at % 5_000 === 100) write(["app/config/color"]);
      else write([busy], { bytes });
    }
    const expected = [100, 5_100, 10_100, 15_100].map((index) => `app/config/color@${index}`);
    assertEquals(read(key("app/config/color"), 1), expected, name);
    assertEquals(read(prefix("app/config/"), 101), expected.slice(1), name);
    assertEquals(read(key("app/jobs"), 1), [], name);
    assertEquals(read(prefix(""), 1), "compacted", name);
  }
});

Deno.test("watch archive: a change is kept for at least one generation, and a gap is eventually forgotten", () => {
  const { history, write, read } = historyWith({ maxEvents: 1, maxArchiveBytes: 64 * 1024 });
  for (let at = 0; at < 100; at++) write(["busy"]);
  write(["quiet"], { atMs: generationMs - 1 });
  write(["other"], { atMs: generationMs - 1 });
  for (const atMs of [generationMs, 2 * generationMs - 1]) write(["other"], { atMs });
  assertEquals([read(key("quiet"), 1), read(key("busy"), 1)], [["quiet@101"], "compacted"]);
  for (const name of ["busy", "other"]) write([name], { atMs: 2 * generationMs });
  assertEquals([read(key("quiet"), 1), read(key("busy"), history.index - 2)], ["compacted", ["busy@105"]]);
});

slow.test("watch archive: a read returns exactly the changes that were made, or says that it cannot", () => {
  const counts = { archived: 0, compacted: 0 };
  for (let seed = 1; seed <= 40; seed++) {
    const random = seededRandom(seed);
    const pick = (count: number): number => Math.floor(random() * count);
    const name = (): string => Array.from({ length: 1 + pick(4) }, () => "abc"[pick(1 + pick(3))]).join("");
    const names = (): string[] => Array.from({ length: pick(7) }, name);
    const { history, record, read } = historyWith({ maxEvents: 2 ** pick(4), maxArchiveBytes: 1024 * pick(300) });
    const truth: { key: string; index: number }[] = [];
    for (let index = 1; index <= 300; index++) {
      history.begin(index, index * generationMs / 100);
      if (random() < 0.2) {
        const { count } = history;
        record(names());
        history.rollBack(count);
      }
      const keys = names();
      record(keys);
      history.end();
      truth.push(...keys.map((key) => ({ key, index })));
      const [selection, from] = [random() < 0.5 ? key(name()) : prefix(name().slice(1)), 1 + pick(index)];
      const found = read(selection, from);
      if (found === "compacted") {
        counts.compacted++;
        continue;
      }
      if (from < index - 10) counts.archived += found.length;
      const expected = truth.filter(({ key, index }) =>
        index >= from && (selection.isPrefix ? key.startsWith(selection.key) : key === selection.key)
      );
      assertEquals(found, expected.map(({ key, index }) => `${key}@${index}`), `seed ${seed}, index ${index}`);
    }
  }
  assert(counts.archived > 1_000 && counts.compacted > 1_000, JSON.stringify(counts));
});

Deno.test("watch archive: a busy index becomes one gap up to its end, and its neighbours keep their changes", () => {
  const { write, read } = historyWith({ maxEvents: 1, maxArchiveBytes: 256 * 1024 });
  write(["u@i/a/sx#", "u@i/c/sx#"]);
  for (let at = 1_000; at < 2_000; at++) write([`u@i/b/s${at}#`]);
  assertEquals([read(prefix("u@i/a/"), 1), read(prefix("u@i/c/"), 1)], [["u@i/a/sx#@1"], ["u@i/c/sx#@1"]]);
  assertEquals(read(key("u@i/b/s1998#"), 1), "compacted");
});

Deno.test("watch archive: the gap of an index also covers its keys that begin with U+FFFF", () => {
  const { write, read } = historyWith({ maxEvents: 1, maxArchiveBytes: 256 * 1024 });
  write(["u@i/b/\uffffx"]);
  for (let at = 1_000; at < 2_000; at++) write([`u@i/b/s${at}#`]);
  assertEquals(read(key("u@i/b/\uffffx"), 1), "compacted");
});
