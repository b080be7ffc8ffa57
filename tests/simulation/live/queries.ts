/**
 * The queries that the readers follow, each with a model that knows nothing of plans or keys.
 *
 * @module
 */
import { type Doc, type Fields, select } from "../collections/records.ts";

export interface LiveCase {
  readonly query: Fields & { readonly limit: number; readonly reverse?: boolean; readonly select?: readonly string[] };
  readonly matches: (doc: Doc) => boolean;
  /** The fields by which it sorts, before the id. */
  readonly order: readonly string[];
}

export const indexes = { byTeam: ["team", "rank"], byRank: ["rank"], byTag: ["tags[]", "rank"] } as const;

const tagsOf = ({ tags = [] }: Doc): string[] => tags as string[];

export const liveCases: readonly LiveCase[] = [
  { query: { limit: 3 }, matches: () => true, order: [] },
  { query: { limit: 100, select: ["team"] }, matches: () => true, order: [] },
  { query: { index: "byRank", reverse: true, limit: 2 }, matches: () => true, order: ["rank"] },
  {
    query: { index: "byRank", from: 0, where: { team: { not: "a" } }, limit: 2 },
    matches: ({ rank, team }) => typeof rank === "number" && rank >= 0 && team !== "a",
    order: ["rank"],
  },
  {
    query: { index: "byTeam", equals: [{ in: ["a", null] }], select: ["rank", "stamp"], limit: 4 },
    matches: ({ team = null }) => team === "a" || team === null,
    order: ["rank"],
  },
  {
    query: { index: "byTag", equals: [{ in: ["", "a", "a b"] }], reverse: true, limit: 3 },
    matches: (doc) => tagsOf(doc).some((tag) => ["", "a", "a b"].includes(tag)),
    order: ["rank"],
  },
];

/** Returns what `list` should give. */
export function pageOf({ query, matches, order }: LiveCase, docs: readonly Doc[]): Fields[] {
  const rows = select(docs.filter(matches), order, { equals: [], reverse: query.reverse ?? false });
  const isSelected = ([name]: [string, unknown]): boolean => name === "id" || (query.select?.includes(name) ?? true);
  return rows.slice(0, query.limit).map(({ doc }) => Object.fromEntries(Object.entries(doc).filter(isSelected)));
}
