/**
 * The format of the site's search index, which `tools/site_search.ts` writes and `search.ts` reads.
 *
 * @module
 */

/** A part of the site that a search can find: a section of a guide, or a name of the API. All fields are plain text. */
export interface Passage {
  /** The address, relative to the site's root. */
  readonly id: string;
  /** The title of the guide, or the specifier of the entry point. */
  readonly page: string;
  readonly heading: string;
  readonly text: string;
}

/** The options with which MiniSearch must both build and load the index. */
export const indexOptions = {
  // "labels" holds the labels of the links to a passage. A link from a name leads to where that name is explained.
  fields: ["page", "heading", "text", "labels"],
  storeFields: ["page", "heading", "text"],
  // By default, symbols do not separate words, so that "ttlMs" would not be found in "{ttlMs=5}".
  tokenize: (text: string): string[] => text.match(/[\p{L}\p{N}]+/gu) ?? [],
};

/** The index's address. It is a script, because a page that is opened from disk cannot fetch a file. */
export const indexAddress = "docs/search_index.js";

/** The global variable to which that script assigns the index, as JSON. */
export const indexVariable = "balsaSearchIndex";
