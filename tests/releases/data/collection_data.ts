/**
 * A collection in the archives. A later release must find its records and entries under the same keys, and finish its
 * build. What {@link writeCollectionData} writes must never change, because `write.ts` ran it.
 *
 * @module
 */
import { rejects } from "node:assert";
import type { IndexValue } from "../../../kv/collections/mod.ts";
import type { Checkout } from "./stages.ts";

type Collections = typeof import("../../../kv/collections/mod.ts");

export const name = "app/é things";

/** Each class of value that has its own encoding, in the order of an index. */
export const values: readonly IndexValue[] = [
  ...[null, false, true],
  ...[-Number.MAX_VALUE, -1.5, -Number.MIN_VALUE, 0, Number.MIN_VALUE, 1, 10, 2 ** 53, Number.MAX_VALUE],
  ...["", "\0", " ", "#", "%", "%23", "&", "/", "1", "@", "a", "a#b", "a/b", "~progress", "é", "漢字"],
  ...["\ud7ff", "\ud800", "😀", "\udc00", "\ue000", "\uffff"],
];

/** A record for each of {@link values}, which is in a unique field, a nested one and an array. */
export const awkward = values.map((value, at) => ({
  id: `é #%@~${at}`,
  code: value,
  place: { city: value },
  tags: ["all", value],
  rank: -1 - at,
}));

/** Enough records for a second page of a build. They lack most fields. */
export const plain = Array.from({ length: 1_100 }, (_, at) => ({ id: `plain-${at}`, rank: at + 1 }));

export const ready = {
  unique: { code: ["code"] },
  indexes: { byCity: ["place.city", "rank"], byTag: ["tags[]"] },
} as const;

/** The index whose build has ended after its first page. */
export const halfBuilt = { rank: ["rank"] } as const;

/** Writes a store without a port, whose collection also has one record with a generated id and the rank 0.5. */
export async function writeCollectionData(
  { balsa }: Pick<Checkout, "balsa">,
  { collection }: Collections,
  out: string,
): Promise<void> {
  await using server = await balsa.KvServer.start({ dataDir: `${out}/collections/n1`, listen: "none", onEvent() {} });
  await using clerk = server.clerk();
  const things = collection(clerk, name, ready);
  await things.sync();
  await Promise.all([...awkward, ...plain, { rank: 0.5 }].map((record) => things.insert(record)));
  const onProgress = () => Promise.reject(new Error("interrupted"));
  await rejects(collection(clerk, name, { unique: halfBuilt }).sync({ onProgress }), /interrupted/);
}
