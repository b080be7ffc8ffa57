/**
 * The headers `If-Match` and `If-None-Match` (RFC 9110, section 13). A key's entity tag is its version, in quotes.
 *
 * @module
 */
import { type Incoming, invalid } from "./request.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

/** The maximum number of entity tags in a write's `If-Match`. Each may cost a round trip to the cluster. */
const maxTags = 16;

/** The key versions that a header lists, in ascending order; "any" stands for every existing key. */
type Versions = readonly number[] | "any";

/** The preconditions of a request; null for a header that is missing. */
export interface Preconditions {
  readonly match: Versions | null;
  readonly noneMatch: Versions | null;
}

/** Returns the entity tag of a key version. */
export const etagOf = (version: number): string => `"${version}"`;

const unconditional: Preconditions = { match: null, noneMatch: null };

/** One element of a list of entity tags. The quotes of a version are optional, because shells remove them. */
const element = /[\s,]*(?:(W\/)?"([^"]*)"|([1-9]\d{0,14}))\s*(?:,[\s,]*|$)/gy;

function versionsOf(name: "If-Match" | "If-None-Match", header: string | null, isLenient = false): Versions | null {
  if (header === null) return null;
  if (header === "*") return "any";
  const tags = [...header.matchAll(element)];
  if (tags.length === 0 || tags.map(([text]) => text).join("") !== header) {
    if (isLenient) return [];
    throw invalid(`${name} is ${quote(header)}; give the key's ETag, a list of ETags, or *`);
  }
  // If-Match compares strongly. A client that only has weak tags would get 412 forever, so it learns the cause instead.
  const usable = name === "If-Match" ? tags.filter(([, weak]) => weak === undefined) : tags;
  if (usable.length === 0) {
    const cause = "a proxy weakens the ETag when it compresses a response; turn that off, or remove the W/";
    throw invalid(`If-Match is ${quote(header)}, and a weak ETag never matches: ${cause}`);
  }
  // A tag that is no version is valid, but never matches.
  const versions = usable.map(([, , quoted, bare]) => quoted ?? bare ?? "").filter((tag) =>
    /^[1-9]\d{0,14}$/.test(tag)
  );
  return [...new Set(versions.map(Number))].sort((one, other) => one - other);
}

/** Parses a request's preconditions. */
export function preconditionsOf(request: Incoming): Preconditions {
  const match = request.header("if-match");
  const noneMatch = request.header("if-none-match");
  if (match === null && noneMatch === null) return unconditional;
  // A read loses nothing by an invalid If-None-Match: it gets the value.
  const isRead = request.method === "GET" || request.method === "HEAD";
  return { match: versionsOf("If-Match", match), noneMatch: versionsOf("If-None-Match", noneMatch, isRead) };
}

/** Returns whether a header's list matches a key with this version; 0 stands for a missing key. */
export function matches(versions: Versions | null, version: number): boolean {
  return versions === "any" ? version !== 0 : versions?.includes(version) === true;
}

/** A comparison under which a write is executed: the key has this version, or with `isEqual` false, any other. */
export interface VersionTest {
  readonly version: number;
  readonly isEqual: boolean;
}

/**
 * Returns the comparisons of which one must hold for a write; null if the write is unconditional. They are tried one by
 * one. That is still linearizable, because they ascend as a key's versions do: if all fail, then at some moment during
 * the request the key had none of the versions.
 */
export function testsOfWrite(request: Incoming): readonly VersionTest[] | null {
  const { match, noneMatch } = preconditionsOf(request);
  if (match === null && noneMatch === null) return null;
  if (match !== null && match !== "any") {
    if (match.length > maxTags) throw invalid(`If-Match has ${match.length} ETags; the limit is ${maxTags}`);
    return match.filter((version) => !matches(noneMatch, version)).map((version) => ({ version, isEqual: true }));
  }
  if (noneMatch === "any") return match === null ? [{ version: 0, isEqual: true }] : [];
  // `If-Match: *` excludes version 0, which a missing key has.
  const excluded = match === "any" ? [0] : [];
  excluded.push(...noneMatch ?? []);
  const [version] = excluded;
  if (excluded.length > 1) throw invalid("a write can exclude only one version; list the allowed ETags in If-Match");
  return version === undefined ? null : [{ version, isEqual: false }];
}
