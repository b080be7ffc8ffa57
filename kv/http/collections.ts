/**
 * The routes that read collections. They use only the indexes that the store has ready, so a GET never starts a build.
 *
 * @module
 */
import type { Call } from "./call.ts";
import { isMissingRight, json, Problem, problem, type Reply, valueField } from "./replies.ts";
import { coreOf } from "../client/core.ts";
import { Call as CollectionCall } from "../collections/call.ts";
import { CollectionError } from "../collections/errors.ts";
import type { Handle } from "../collections/handle.ts";
import { checkedLimit, defaultLimit, everything, pagesOf } from "../collections/plans.ts";
import { runQuery } from "../collections/queries.ts";
import { openStored } from "../collections/stored.ts";
import { tagOf } from "../shards/hash_tags.ts";
import { catalogSuffix } from "../state/collections/catalog.ts";
import { nameProblem } from "../state/collections/index_keys.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

/** Lists the collections that can have records with a prefix: those below it, and that of its own folder. */
export function listCollections(call: Call): Promise<Reply> {
  return withProblems(async () => {
    const { clerk, query: { prefix = "", limit = defaultLimit } } = call;
    const catalogs = await coreOf(clerk).readCatalogs(prefix, {}, checkedLimit(limit) + 1);
    const below = catalogs.map(({ key }) => key).sort().map((key) => key.slice(0, -catalogSuffix.length));
    const folder = prefix.slice(0, Math.max(0, prefix.lastIndexOf("/")));
    // A token for the folder alone cannot read the catalog beside it.
    const own = await open(call, folder).catch((error) => isMissingRight(error) ? null : Promise.reject(error));
    const names = own === null ? below : [folder, ...below];
    return json({ names: names.slice(0, limit), hasMore: names.length > limit });
  });
}

/** Reads a page of records. A value is the stored text, whose numbers keep all their digits. */
export function listRecords(call: Call): Promise<Reply> {
  return withProblems(async () => {
    const { clerk, name, query: { index, equals = [], from, to, cursor: resumed, limit = defaultLimit } } = call;
    const limits = new CollectionCall(clerk, {});
    const handle = await open(call, name);
    if (handle === null) {
      return problem("noCollection", `The collection ${quote(name)} does not exist; /v1/collections lists them`);
    }
    const { plan, cursorAfter } = pagesOf(handle, { index, equals, from, to, cursor: resumed }, limit);
    const { entries, cursor } = await runQuery(limits, handle, plan);
    return json({
      entries: entries.map(({ key, value, version }) => ({ key, ...valueField(value), version })),
      cursor: cursor === null ? null : cursorAfter(cursor),
      total: (await runQuery(limits, handle, everything)).count,
      indexes: handle.indexes.map(({ name, fields, unique }) => ({ name, fields, unique })),
    });
  });
}

/** Returns null if there is no such collection, or cannot be. */
async function open({ clerk }: Call, name: string): Promise<Handle | null> {
  const canExist = nameProblem("the name", name) === null && !(coreOf(clerk).isSharded && tagOf(name) === null);
  return canExist ? await openStored(clerk, name) : null;
}

/** Gives a collection's error its status. The API would take it for a bug. */
async function withProblems(run: () => Promise<Reply>): Promise<Reply> {
  try {
    return await run();
  } catch (error) {
    if (!(error instanceof CollectionError)) throw error;
    throw new Problem(error.code === "unsupported" ? "unsupported" : "invalid", error.message);
  }
}
