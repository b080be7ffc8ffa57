/**
 * Estimates the cost of writes to collections, so that a batch of them is split into several log entries; see
 * `OperationDefinition.cost`. It parses nothing, so it assumes the worst, and lets an entry take some 50 ms in that case.
 *
 * @module
 */
import { maxDeletedKeys, maxRecordEntries } from "../limits.ts";
import type { Costs } from "../operations/operation.ts";
import type { Value } from "../values.ts";
import { Utf8Text } from "../../raft/common/encoding/utf8_text.ts";

/** What one unit of cost stands for. */
const bytesPerCost = 512;
const entriesPerCost = 12;
/** A declaration that the leader has accepted is assumed to be applied within this time, in milliseconds. */
const declarationMs = 2_000;
/** The cost of a record that is not stored. A large value for it may be in flight. */
const unknownCost = 2;

/** The estimates for one store. */
export class WriteCosts implements Costs {
  readonly state: Costs["state"];
  /** Until this cluster time, any key may become a record, with any indexes, before its write is applied. */
  #declaringUntilMs = 0;

  constructor(state: Costs["state"]) {
    this.state = state;
  }

  ofWrite({ key, value = "" }: { readonly key: string; readonly value?: Value | Utf8Text }): number {
    const { store, clusterTimeMs } = this.state;
    if (store.collections.declaredBy(key) !== null) return this.ofDeclaration();
    const owner = store.collections.ownerOf(key);
    const isDeclaring = clusterTimeMs < this.#declaringUntilMs;
    if (owner === undefined && !isDeclaring) return 0;
    const storedBytes = store.sizeOf(key);
    const bytes = storedBytes + (value instanceof Utf8Text ? value.bytes : value).length;
    // An element of an array takes about four bytes.
    let entries = isDeclaring ? bytes / 4 : 0;
    for (const { paths } of owner?.indexes ?? []) {
      entries += paths.reduce((product, { isArray }) => isArray ? product * (1 + bytes / 4) : product, 1);
    }
    const floor = storedBytes === 0 ? unknownCost : 1;
    return floor + bytes / bytesPerCost + Math.min(entries, 2 * maxRecordEntries) / entriesPerCost;
  }

  ofDeclaration(): number {
    this.#declaringUntilMs = this.state.ttlNowMs + declarationMs;
    return maxDeletedKeys;
  }
}
