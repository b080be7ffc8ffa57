/**
 * A store with every kind of key and value that a snapshot encodes differently. It runs on every runtime.
 *
 * @module
 */
import { by, Driver, put, uniqueBy } from "../state/collections/driver.ts";

/** Their order differs between UTF-8 and UTF-16, and neighbours share a part of a character. */
const characters = ["a", "\0", "è", "é", "€", "\ud7ff", "\ufeff", "\uffff", "😀", "😁"];

/** Returns the store at a cluster version. Its key versions exceed 32 bits. */
export function variedStore(version: number): Driver {
  // Versions build indexes in different steps, which shows in the catalog's key version.
  const driver = new Driver(11);
  driver.apply({ kind: "keepVersions", above: 2 ** 40 });
  driver.run({ kind: "grantLease", ttlMs: 1_000_000 });
  const lease = driver.sequence;
  driver.declare("users", by("team"), uniqueBy("email"));
  driver.switchTo(version);
  for (const [at, character] of characters.entries()) {
    const appended = { kind: "append", key: `appended/${at}` } as const;
    driver.run(
      put(character, ""),
      put(`${character}${character}`, character),
      put(`long/${character}`, character.repeat(9_000)),
      put(`users/id ${character}`, { team: at % 2, email: `${character}@example.com` }),
      // These only look like index entries.
      put(`other@i/t/${character}`, at % 2 === 0 ? character : "different"),
      { kind: "put", key: `other@i/u/${at}`, value: new TextEncoder().encode(`${at}`) },
      { kind: "put", key: `bytes/${at}`, value: new Uint8Array(1_000 * at).fill(0xff - at) },
      { kind: "putWithTtl", key: `ttl/${character}`, value: character, ttlMs: 5_000 + at },
      { kind: "putWithLease", key: `leased/${character}`, value: character, lease },
      ...[character, "", character.repeat(300 * at)].map((value) => ({ ...appended, value })),
    );
  }
  driver.run(put("k".repeat(4_096), "the longest key"), put(`${"k".repeat(4_094)}é`, "its neighbour"));
  return driver;
}
