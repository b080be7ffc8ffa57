/// <reference lib="dom" />
/**
 * The key browser's table of a collection's records, with its search by an index. It holds one page.
 *
 * @module
 */
import { byId, html, setAttributes } from "../common/elements.ts";
import { compactJson, membersOf } from "./json_format.ts";
import { type ApiError, listRecords, type RecordPage } from "./keys_api.ts";
import { allRecords, linkTo, type Search, setChildren, showMessage, visibleName } from "./keys_view.ts";
import { Loader } from "./loader.ts";

/** Maximum number of fields in the table, and of characters in a cell. The editor shows a record whole. */
const maxColumns = 40;
const maxCellLength = 60;
/** What is marked in a cell: invisible characters, but no space between words. */
const marked = /(^ | $|(?! )[\p{Z}\p{Cc}\p{Cf}])/u;

const noRecords: RecordPage = { entries: [], cursor: null, total: 0, indexes: [] };

/** What the table reports. */
export interface TableEvents {
  readonly onSearch: (search: Search) => void;
  readonly onDenied: (error: ApiError) => void;
}

/**
 * Returns the JSON of the values to find. A cell shows the string "7" and the number 7 alike, so typing 7 finds both. An
 * empty field also finds null.
 */
function valuesFor(typed: string): string[] {
  const parsed: unknown = typed === "" ? null : JSON.parse(compactJson(typed) ?? "{}");
  const asString = JSON.stringify(typed);
  // The API takes a long integer only as a float.
  if (typeof parsed === "number" && Number.isFinite(parsed)) return [asString, parsed.toExponential()];
  return parsed === null || typeof parsed === "boolean" ? [asString, `${parsed}`] : [asString];
}

function queryOf({ by, values }: Search): Record<string, string> {
  const [first] = values;
  if (first === undefined) return {};
  if (by === "") return { from: first, to: `${first}\0` };
  return { index: by, equals: `[${values.map((typed) => `{"in":[${valuesFor(typed)}]}`)}]` };
}

/** An index rounds a long integer, and so also finds its neighbours. This drops the records that lack its digits. */
function withExactNumbers(page: RecordPage, { values }: Search): RecordPage {
  const long = values.flatMap((typed) => /^\s*-?(\d{16,})\s*$/.exec(typed)?.[1] ?? []);
  const entries = page.entries.filter(({ key, value }) => long.every((digits) => `${key} ${value}`.includes(digits)));
  return { ...page, entries };
}

function shortened(text: string): (Node | string)[] {
  const shown = text.length > maxCellLength ? `${text.slice(0, maxCellLength).toWellFormed()}…` : text;
  return visibleName(shown, marked);
}

/** The JSON in each cell. To fill a cell again would drop the user's selection. */
const filled = new WeakMap<HTMLTableCellElement, string>();

/** A string is shown without quotes. Anything else is shown as it is stored, so a long number keeps its digits. */
function fillCell(cell: HTMLTableCellElement, json = ""): void {
  if (filled.get(cell) === json) return;
  filled.set(cell, json);
  const isString = json.startsWith('"');
  cell.replaceChildren(...shortened(isString ? JSON.parse(json) : json));
  setAttributes(cell, { class: !isString && "json" });
}

/** One page of the records of a collection. */
export class RecordTable extends Loader {
  readonly #by = byId("by", HTMLSelectElement);
  readonly #values = byId("values", HTMLElement);
  readonly #previous = byId("earlier", HTMLButtonElement);
  readonly #next = byId("later", HTMLButtonElement);
  /** The prefix of the records: the collection's name and a slash. */
  #prefix = "";
  #search = allRecords;
  /** The cursors that led to the current page. */
  #cursors: string[] = [];
  #page = noRecords;
  #rows = new Map<string, HTMLTableRowElement>();
  #indexes: RecordPage["indexes"] = [];
  #selected: string | null = null;

  constructor({ onSearch, onDenied }: TableEvents) {
    super(byId("found", HTMLElement), "show the records", onDenied);
    this.#previous.onclick = () => this.#turnTo(this.#cursors.slice(0, -1));
    this.#next.onclick = () => this.#turnTo([...this.#cursors, this.#page.cursor ?? ""]);
    this.#by.onchange = () => this.#drawFields([]);
    byId("search", HTMLFormElement).onsubmit = (event) => {
      event.preventDefault();
      const typed = this.#typed;
      onSearch({ by: this.#by.value, values: typed.slice(0, typed.findLastIndex((value) => value !== "") + 1) });
    };
  }

  /** Shows the first page of a search. */
  browse(prefix: string, search: Search): void {
    if (prefix !== this.#prefix) this.#indexes = [];
    this.#prefix = prefix;
    this.#search = search;
    this.#drawSearch(search);
    this.#draw(noRecords);
    showMessage(this.notice, "");
    this.#turnTo([]);
  }

  /** Highlights a record, or none. */
  select(key: string | null): void {
    if (key === null && this.#selected !== null) this.#rows.get(this.#selected)?.querySelector("a")?.focus();
    this.#selected = key;
    for (const [own, row] of this.#rows) {
      for (const link of row.querySelectorAll("a")) setAttributes(link, { "aria-current": own === key && "true" });
    }
  }

  /** Notes that a key has changed. Any record may enter the page, but no key of a nested collection. */
  changed(key: string): void {
    if (!key.includes("/", this.#prefix.length)) this.markStale();
  }

  protected async load(signal: AbortSignal): Promise<void> {
    const cursor = this.#cursors.at(-1);
    const query = { ...queryOf(this.#search), ...(cursor !== undefined && { cursor }) };
    const page = withExactNumbers(await listRecords(this.#prefix.slice(0, -1), query, signal), this.#search);
    if (signal.aborted) return;
    if (JSON.stringify(page.indexes) !== JSON.stringify(this.#indexes)) {
      this.#indexes = page.indexes;
      this.#drawSearch({ by: this.#by.value, values: this.#typed });
    }
    const omitted = this.#draw(page);
    const { entries: { length }, total } = page;
    const count = `${length} of ${total.toLocaleString("en")} ${total === 1 ? "record" : "records"}`;
    const isMiss = length === 0 && cursor === undefined && page.cursor === null && this.#search.values.length > 0;
    const parts = [
      isMiss ? "No record has exactly this value" : count,
      ...this.#next.hidden ? [] : [`page ${this.#cursors.length + 1}`],
      ...omitted > 0 ? [`${omitted.toLocaleString("en")} more fields are not shown`] : [],
    ];
    showMessage(this.notice, parts.join(" · "));
  }

  protected clear(isPermanent: boolean): void {
    if (isPermanent) this.#draw(noRecords);
  }

  get #typed(): string[] {
    return [...this.#values.querySelectorAll("input")].map(({ value }) => value);
  }

  #turnTo(cursors: string[]): void {
    this.#cursors = cursors;
    this.#previous.disabled = true;
    this.#next.disabled = true;
    this.reload();
  }

  #drawSearch({ by, values }: Search): void {
    // A link may name an index before the first answer has listed it.
    const names = new Set(["", ...this.#indexes.map(({ name }) => name), by]);
    this.#by.replaceChildren(...[...names].map((value) => html("option", { value }, value || "id")));
    this.#by.value = by;
    this.#drawFields(values);
  }

  #drawFields(values: readonly string[]): void {
    const by = this.#by.value;
    const fields = this.#indexes.find(({ name }) => name === by)?.fields ?? (by || "id").split(",");
    const inputs = fields.map((field, at) => {
      const input = this.#values.querySelectorAll("input")[at] ??
        html("input", { type: "text", autocomplete: "off", autocapitalize: "off", spellcheck: "false" });
      setAttributes(input, { "aria-label": field, placeholder: field });
      input.value = values[at] ?? "";
      return input;
    });
    setChildren(this.#values, inputs);
  }

  /** Updates the rows in place, as the key list does. Returns the number of fields that have no column. */
  #draw(page: RecordPage): number {
    const old = this.#rows;
    this.#page = page;
    const records = page.entries.map(({ key, value = "" }) => ({ key, members: membersOf(value) }));
    // The key decides the id, whatever the record says.
    const fields = [...new Set(["id", ...records.flatMap(({ members }) => [...members?.keys() ?? []])])];
    const columns = fields.slice(0, maxColumns);
    const headers = records.length === 0 ? [] : columns.map((name) => html("th", { scope: "col" }, ...shortened(name)));
    byId("columns", HTMLElement).replaceChildren(...headers);
    this.#rows = new Map(records.map(({ key, members }) => {
      const row = old.get(key) ?? this.#createRow(key);
      while (row.cells.length > columns.length) row.deleteCell(-1);
      for (const [at, name] of columns.entries()) {
        if (at > 0) fillCell(row.cells[at] ?? row.insertCell(), members?.get(name));
      }
      return [key, row];
    }));
    setChildren(byId("rows", HTMLElement), [...this.#rows.values()]);
    this.select(this.#selected);
    this.#previous.disabled = this.#cursors.length === 0;
    this.#next.disabled = page.cursor === null;
    this.#previous.hidden = this.#next.hidden = this.#previous.disabled && this.#next.disabled;
    return fields.length - columns.length;
  }

  #createRow(key: string): HTMLTableRowElement {
    const href = linkTo(this.#prefix, key, 1, this.#search);
    const link = html("a", { href, title: key }, ...visibleName(key.slice(this.#prefix.length)));
    const row = html("tr", {}, html("th", { scope: "row" }, link));
    row.onclick = ({ target }) => {
      const isOnLink = target instanceof Node && link.contains(target);
      if (!isOnLink && getSelection()?.isCollapsed) location.hash = href;
    };
    return row;
  }
}
