/// <reference lib="dom" />
/**
 * The key browser's list. However large the store is, the list holds only one page of keys and folders, without
 * values. A folder stands for all keys that continue with the same text up to a slash. The folders in which the
 * store keeps a collection's indexes are left out; the collection is listed instead.
 *
 * @module
 */
import { byId, html, setAttributes, setText } from "../common/elements.ts";
import {
  type ApiError,
  type CollectionNames,
  internalFolders,
  type KeyPage,
  listCollections,
  listKeys,
} from "./keys_api.ts";
import { allRecords, keyLabel, linkTo, setChildren, showMessage, visibleName } from "./keys_view.ts";
import { Loader } from "./loader.ts";

const noKeys: KeyPage = { entries: [], folders: [], cursor: null };

/** What the list reports. */
export interface ListEvents {
  readonly onSelect: (key: string) => void;
  /** The access token is missing, or does not allow reading the prefix. */
  readonly onDenied: (error: ApiError) => void;
  readonly onTurn: (page: number) => void;
}

/** One page of the keys with a prefix. */
export class KeyList extends Loader {
  readonly #events: ListEvents;
  readonly #list = byId("keys", HTMLOListElement);
  readonly #previous = byId("previous", HTMLButtonElement);
  readonly #next = byId("next", HTMLButtonElement);
  #prefix = "";
  /** The cursors that led to the current page; empty on the first page. */
  #cursors: string[] = [];
  /** The number of the page to show. Its cursor is found by reading the pages before it. */
  #number = 1;
  #page = noKeys;
  #rows = new Map<string, HTMLAnchorElement>();
  #selected: string | null = null;
  /** The collections that are shown, as JSON. */
  #collections = "";

  constructor(events: ListEvents) {
    super(byId("notice", HTMLParagraphElement), "list the keys", events.onDenied);
    this.#events = events;
    this.#previous.onclick = () => events.onTurn(this.#number - 1);
    this.#next.onclick = () => events.onTurn(this.#number + 1);
  }

  /** The number of the current page, from 1. */
  get page(): number {
    return this.#number;
  }

  /** Shows a page of a prefix. */
  browse(prefix: string, page: number): void {
    this.#prefix = prefix;
    this.#cursors = [];
    this.#page = noKeys;
    this.turnTo(page);
  }

  /** Shows another page of the same prefix, or the last one if there are fewer. */
  turnTo(page: number): void {
    const { cursor } = this.#page;
    this.#cursors = [...this.#cursors, ...cursor === null ? [] : [cursor]].slice(0, page - 1);
    this.#number = page;
    this.#page = noKeys;
    this.#rows = new Map();
    this.#previous.disabled = true;
    this.#next.disabled = true;
    this.reload();
  }

  /** Highlights a key, or none. */
  select(key: string | null): void {
    // When the editor closes, focus the key's row. On a phone, the list is hidden while the editor is open, so the user
    // would otherwise lose their place.
    if (key === null && this.#selected !== null) this.#rows.get(this.#selected)?.focus();
    this.#selected = key;
    for (const [own, row] of this.#rows) setAttributes(row, { "aria-current": own === key && "true" });
  }

  /** Notes that a key has changed. One that sorts after the end of the current page matters only if it is a catalog. */
  changed(key: string): void {
    const { entries, folders = [], cursor } = this.#page;
    const last = [entries.at(-1)?.key ?? "", folders.at(-1) ?? ""].sort()[1] ?? "";
    const isInPage = cursor === null || key <= last || key.startsWith(last);
    if (this.isLoading || isInPage || key.endsWith("@meta/catalog")) this.markStale();
  }

  protected async load(signal: AbortSignal): Promise<void> {
    let page = await listKeys(this.#prefix, this.#cursors.at(-1) ?? null, signal);
    while (!signal.aborted && page.cursor !== null && this.#cursors.length + 1 < this.#number) {
      this.#cursors.push(page.cursor);
      page = await listKeys(this.#prefix, page.cursor, signal);
    }
    const [hidden, collections] = await Promise.all([
      internalFolders(page.folders ?? [], signal),
      listCollections(this.#prefix, signal),
    ]);
    if (signal.aborted) return;
    this.#number = this.#cursors.length + 1;
    this.#draw(page, hidden);
    this.#drawCollections(collections);
    showMessage(this.notice, this.#rows.size > 0 ? "" : this.#whyEmpty(hidden));
  }

  protected clear(isPermanent: boolean): void {
    // After a temporary failure, keep showing the keys of this page, because they are still useful.
    if (!isPermanent && this.#rows.size > 0) return;
    this.#draw(noKeys);
    this.#drawCollections({ names: [], hasMore: false });
  }

  #whyEmpty(hidden: readonly string[]): string {
    if (hidden.length > 0) return "This page has only keys that the store maintains for collections.";
    if (this.#cursors.length > 0) return "No more keys.";
    return this.#prefix === "" ? "The store has no keys yet." : "No key has this prefix.";
  }

  #drawCollections({ names, hasMore }: CollectionNames): void {
    const shown = JSON.stringify([names, hasMore]);
    if (shown === this.#collections) return;
    this.#collections = shown;
    const links = names.map((name) =>
      html("a", { href: linkTo(`${name}/`, null, 1, allRecords) }, ...visibleName(name))
    );
    const more = hasMore ? [html("small", {}, "and more; type a longer prefix")] : [];
    const element = byId("collections", HTMLElement);
    element.replaceChildren(html("small", {}, "Collections"), ...links, ...more);
    element.hidden = names.length === 0;
  }

  /** Updates the rows in place, so that a refresh disturbs neither the focus nor a click in progress. */
  #draw(page: KeyPage, hidden: readonly string[] = []): void {
    const old = this.#rows;
    this.#page = page;
    const folders = page.folders?.filter((folder) => !hidden.includes(folder)) ?? [];
    const all = [...page.entries, ...folders.map((key) => ({ key, version: null }))];
    this.#rows = new Map(
      all.sort((one, other) => one.key < other.key ? -1 : 1).map(({ key, version }) => {
        const row = old.get(key) ?? this.#createRow(key, version === null);
        const label = version === null ? "folder" : `version ${version}`;
        if (row.lastElementChild !== null && row.lastElementChild.textContent !== label) {
          setText(row.lastElementChild, label);
          if (old.size > 0) row.classList.add("changed");
        }
        return [key, row];
      }),
    );
    setChildren(this.#list, [...this.#rows.values()].flatMap((row) => row.parentElement ?? []));
    this.select(this.#selected);
    this.#previous.disabled = this.#cursors.length === 0;
    this.#next.disabled = page.cursor === null;
    byId("pages", HTMLElement).hidden = this.#previous.disabled && this.#next.disabled;
    setText(byId("page", HTMLElement), `Page ${this.#number}`);
  }

  #createRow(key: string, isFolder: boolean): HTMLAnchorElement {
    const link = isFolder ? { href: linkTo(key), class: "folder" } : { href: linkTo(this.#prefix, key, this.#number) };
    const row = html("a", link, keyLabel(key, this.#prefix), html("small"));
    // A click on the open key does not navigate, but reloads its value.
    row.onclick = () => void (row.href === location.href && this.#events.onSelect(key));
    row.onanimationend = () => row.classList.remove("changed");
    html("li", {}, row);
    return row;
  }
}
