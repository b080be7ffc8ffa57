/// <reference lib="dom" />
/**
 * The key browser's list. However large the store is, the list holds only one page of keys and folders, without
 * values. A folder stands for all keys that continue with the same text up to a slash.
 *
 * @module
 */
import { byId, html, setAttributes, setText } from "../common/elements.ts";
import { ApiError, type KeyPage, listKeys, reasonOf } from "./keys_api.ts";
import { keyLabel, linkTo, showMessage, visibleName } from "./keys_view.ts";

const noKeys: KeyPage = { entries: [], folders: [], cursor: null };

/** What the list reports. */
export interface ListEvents {
  readonly onSelect: (key: string) => void;
  /** The access token is missing, or does not allow reading the prefix. */
  readonly onDenied: (error: ApiError) => void;
  readonly onTurn: (page: number) => void;
}

/** One page of the keys with a prefix. */
export class KeyList {
  readonly #events: ListEvents;
  readonly #list = byId("keys", HTMLOListElement);
  readonly #notice = byId("notice", HTMLParagraphElement);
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
  /** The request in flight. */
  #loading: AbortController | null = null;
  #isStale = false;

  constructor(events: ListEvents) {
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
    let path = "";
    const folders = (prefix.match(/[^/]*\//g) ?? []).map((name) => {
      path += name;
      return html("a", { href: linkTo(path) }, ...visibleName(name));
    });
    byId("path", HTMLElement).replaceChildren(html("a", { href: linkTo("") }, "All keys"), ...folders);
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
    void this.#load();
  }

  /** Highlights a key, or none. */
  select(key: string | null): void {
    // When the editor closes, focus the key's row. On a phone, the list is hidden while the editor is open, so the user
    // would otherwise lose their place.
    if (key === null && this.#selected !== null) this.#rows.get(this.#selected)?.focus();
    this.#selected = key;
    for (const [own, row] of this.#rows) setAttributes(row, { "aria-current": own === key && "true" });
  }

  /** Notes that a key has changed. A key that sorts after the end of the current page does not make the page stale. */
  changed(key: string): void {
    const last = [...this.#rows.keys()].at(-1) ?? "";
    const isInPage = this.#page.cursor === null || key <= last || key.startsWith(last);
    if (this.#loading !== null || isInPage) this.#isStale = true;
  }

  /** Reads the page again. If a request is in flight, a later call of `refreshIfStale` does the reading. */
  refresh(): void {
    this.#isStale = true;
    this.refreshIfStale();
  }

  /** Reads the page again if it may have changed. */
  refreshIfStale(): void {
    if (this.#isStale && this.#loading === null) void this.#load();
  }

  async #load(): Promise<void> {
    this.#loading?.abort();
    this.#loading = new AbortController();
    const { signal } = this.#loading;
    this.#isStale = false;
    try {
      let page = await listKeys(this.#prefix, this.#cursors.at(-1) ?? null, signal);
      while (!signal.aborted && page.cursor !== null && this.#cursors.length + 1 < this.#number) {
        this.#cursors.push(page.cursor);
        page = await listKeys(this.#prefix, page.cursor, signal);
      }
      if (signal.aborted) return;
      this.#number = this.#cursors.length + 1;
      this.#draw(page);
      const none = this.#prefix === "" ? "The store has no keys yet." : "No key has this prefix.";
      showMessage(this.#notice, this.#rows.size > 0 ? "" : this.#cursors.length > 0 ? "No more keys." : none);
    } catch (error) {
      if (signal.aborted) return;
      const isPermanent = error instanceof ApiError && error.isPermanent;
      // After a temporary failure, keep showing the keys of this page, because they are still useful.
      if (isPermanent || this.#rows.size === 0) this.#draw(noKeys);
      showMessage(this.#notice, `Cannot list the keys: ${reasonOf(error)}.`, "bad");
      if (error instanceof ApiError && error.isDenied) this.#events.onDenied(error);
      // Wait before allowing a retry. `#loading` is still set during the wait, so `refreshIfStale` starts no request.
      if (!isPermanent) await new Promise((resolve) => setTimeout(resolve, 2_000));
      if (signal.aborted) return;
      this.#isStale = !isPermanent;
    }
    this.#loading = null;
  }

  /** Updates the rows in place, so that a refresh disturbs neither the focus nor a click in progress. */
  #draw(page: KeyPage): void {
    const old = this.#rows;
    this.#page = page;
    const all = [...page.entries, ...(page.folders ?? []).map((key) => ({ key, version: null }))];
    this.#rows = new Map(
      all.sort((one, other) => one.key < other.key ? -1 : 1).map(({ key, version }) => {
        const row = old.get(key) ?? this.#createRow(key, version === null);
        const label = html("small", {}, version === null ? "folder" : `version ${version}`);
        if (row.lastChild?.textContent !== label.textContent) {
          row.lastChild?.replaceWith(label);
          if (old.size > 0) row.classList.add("changed");
        }
        return [key, row];
      }),
    );
    const items = [...this.#rows.values()].flatMap((row) => row.parentElement ?? []);
    for (const item of [...this.#list.children]) if (!items.some((kept) => kept === item)) item.remove();
    for (const [at, item] of items.entries()) {
      if (this.#list.children[at] !== item) this.#list.insertBefore(item, this.#list.children[at] ?? null);
    }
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
