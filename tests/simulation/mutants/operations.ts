/**
 * Bugs in rarely used operations of the store, in reply size limits, and in what an access token may read.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const queries = "kv/operations/queries.ts";
const watches = "kv/state/watches.ts";
const connect = "kv/operations/connect.ts";

const mutants: readonly Mutant[] = [
  {
    name: "prefix-token-fills-a-lease",
    origin: "leases require a token without a prefix (Balsa once had this bug)",
    file: "kv/operations/mod.ts",
    find: '  if (usesLease(operation) || stepsOf(operation).some(usesLease)) return [""];\n',
    replace: "",
    whyItMatters: "a restricted client fills the lease of another client",
  },
  {
    name: "sizes-splits-a-surrogate-pair",
    origin: "strings are cut at code point boundaries (Balsa once had this bug)",
    file: queries,
    find: "for (const character of key.slice(end)) {",
    replace: 'for (const character of key.slice(end).split("")) {',
    whyItMatters: "with an emoji as separator, a prefix ends in half a character and the reply cannot be encoded",
  },
  {
    name: "sizes-cursor-leaves-the-prefix",
    origin: "access is checked against the token's prefix (Balsa once had this bug)",
    file: queries,
    find: "cursor === null || cursor < first ? first :",
    replace: "cursor === null ? first :",
    whyItMatters: "a token for a prefix learns the names of other keys",
    provokes: ["access"],
  },
  {
    name: "export-ignores-the-prefix",
    origin: "an export needs the rights that its query needs",
    file: "raft/service/server/access.ts",
    find: ": this.#checkQueries([query]);\n    return {\n      first:",
    replace: ': this.authorize("read", null);\n    return {\n      first:',
    whyItMatters: "a token for a prefix exports all keys",
    provokes: ["access"],
  },
  {
    name: "last-deleted-version-kept",
    origin: "no key has the same version twice",
    file: "kv/state/store.ts",
    find: "this.deletedVersion = Math.max(this.deletedVersion, entry.version);",
    replace: "this.deletedVersion = entry.version;",
    whyItMatters: "putIfVersion overwrites a key that was deleted and recreated",
  },
  {
    name: "page-without-an-entry",
    origin: "a page has at least one entry, however large",
    file: "kv/operations/pages.ts",
    find: "(exceedsBytes && length > 0)",
    replace: "exceedsBytes",
    whyItMatters: "a scan ends at a large value, as if there were no more keys",
  },
  {
    name: "dropped-change-not-reported",
    origin: "a watch has no gaps (Balsa once had this bug)",
    file: watches,
    find: "    if (this.#first >= this.#mark) this.listener?.changed(key, this.#index);\n",
    replace: "",
    whyItMatters: "a waiting watch silently misses changes if one command makes more than the history holds",
  },
  {
    name: "watch-counts-code-units",
    origin: "the encoded size of a batch is limited (Balsa once had this bug)",
    file: watches,
    find: "answerBytes += utf8Bytes(key) + bytes + changeOverheadBytes;",
    replace: "answerBytes += key.length + value.length + changeOverheadBytes;",
    whyItMatters: "an answer is three times as large as requested, and exceeds the frame limit",
    provokes: ["limits"],
  },
  {
    name: "changes-not-counted",
    origin: "a CBOR value has at most 65,536 items (Balsa once had this bug)",
    file: watches,
    find: "changes.length === thresholds.answerChanges || ",
    replace: "",
    whyItMatters: "an answer with many small changes has too many items to be decoded as one CBOR value",
  },
  {
    name: "items-of-answers-not-counted",
    origin: "a CBOR value has at most 65,536 items (Balsa once had this bug)",
    file: "kv/operations/answers.ts",
    find: "return Math.max(bytes, itemBytes * itemsEach * (list.length + 1));",
    replace: "return bytes;",
    whyItMatters: "a reply with many pages of small entries has too many items to be decoded as one CBOR value",
  },
  {
    name: "table-query-unbounded",
    origin: "the encoded size of a batch is limited (Balsa once had this bug)",
    file: connect,
    find: "if (total > maxQueryEntries) {",
    replace: "if (total > ranges.most * maxQueryEntries) {",
    whyItMatters: "one query of the Deno.openKv table has an answer of 65 MB",
  },
  {
    name: "versionstamped-key-too-long",
    origin: "a read can encode anything that a write can store (Balsa once had this bug)",
    file: connect,
    find: "key.most + keySuffixBytes",
    replace: "key.most",
    whyItMatters: "after a write of the longest versionstamped key, no range that contains it can be read",
  },
  {
    name: "longest-key-cannot-be-followed",
    origin: "every valid key works in every call (Balsa once had this bug)",
    file: "kv/client/watch.ts",
    find: "isPrefix || utf8Bytes(key) === maxKeyBytes ?",
    replace: "isPrefix ?",
    whyItMatters: "follow() rejects a key of 4,096 bytes as invalid",
  },
  {
    name: "wide-character-in-binary-key",
    origin: "input is either stored unchanged or rejected (Balsa once had this bug)",
    file: "raft/encoding/shape.ts",
    find: "if (/[\\u0100-\\uffff]/.test(text)) {",
    replace: "if (text.length < 0) {",
    whyItMatters: "putOpenKvEntries silently writes a different key than the one given",
  },
  {
    name: "empty-chunk-begins-a-table",
    origin: "chunks may end anywhere (Balsa once had this bug)",
    file: "raft/encoding/snapshot_frames.ts",
    find: "    if (chunk.length === 0) return;\n",
    replace: "",
    whyItMatters: "an export whose last chunk is empty fails as truncated",
  },
];

/** The operations scenario exposes all of these mutants. */
export const operationMutants: readonly Mutant[] = mutants.map((mutant) => ({ ...mutant, focus: "operations" }));
