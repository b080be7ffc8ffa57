/**
 * Parses records for their index entries.
 *
 * @module
 */
import { type Indexer, parseJson, parseObject } from "../collections/index_keys.ts";
import type { Value } from "../../values.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";

const thresholds = defineThresholds("kvParse", {
  /** A shorter record is parsed as it is. This changes no result. */
  renamedLength: { normal: 64 * 1024, tiny: 0 },
});

const space = 0x20;
const quote = 0x22;
const backslash = 0x5c;

/**
 * Like `parseObject`, but members that no index names may be called ".", which no path contains. An engine takes a
 * microsecond for each new name, and a record can have 100,000 of them.
 */
export function parseRecord(text: Value | null, indexes: readonly Indexer[]): ReturnType<typeof parseObject> {
  if (typeof text !== "string" || text.length < thresholds.renamedLength) return parseObject(text);
  const used = new Set<unknown>(indexes.flatMap(({ paths }) => paths.flatMap(({ names }) => names)));
  const parts: string[] = [];
  let copied = 0;
  for (let start = text.indexOf('"'), end; start >= 0; start = text.indexOf('"', end + 1)) {
    let isLiteral = true;
    for (end = start + 1; end < text.length; end++) {
      const unit = text.charCodeAt(end);
      if (unit === quote) break;
      if (unit === backslash) end++;
      if (unit === backslash || unit < space) isLiteral = false;
    }
    let next = end + 1;
    while (text.charCodeAt(next) <= space) next++;
    if (text[next] !== ":") continue;
    const name = isLiteral ? text.slice(start + 1, end) : parseJson(text.slice(start, end + 1));
    if (name === undefined) return null;
    if (used.has(name)) continue;
    parts.push(text.slice(copied, start + 1));
    copied = end;
  }
  parts.push(text.slice(copied));
  return parseObject(parts.join("."));
}
