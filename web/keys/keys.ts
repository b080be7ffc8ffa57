/// <reference lib="dom" />
/**
 * The entry point of the key browser. It wires up the key list, the table of records, the editor and the feed of
 * changes, and asks the user for an access token.
 *
 * @module
 */
import { byId, html, setAttributes, setText } from "../common/elements.ts";
import { ApiError, type Change, probe, setToken, tokenLabel, watch } from "./keys_api.ts";
import { Editor } from "./keys_editor.ts";
import { KeyList } from "./keys_list.ts";
import { keyLabel, linkTo, type Search, showMessage, visibleName } from "./keys_view.ts";
import { NameField } from "./name_field.ts";
import { RecordTable } from "./record_table.ts";
import { mayBeInternal } from "../../kv/state/collections/internal_keys.ts";

/** Maximum number of changes listed. */
const listedChanges = 50;
/** Changes are drawn in batches at this interval, so that a busy store does not freeze the page. */
const drawIntervalMs = 300;
/** The pause before a watch starts again, and between two checks of the cluster. */
const pauseMs = 2_000;
/** The page applies a new prefix once the user has stopped typing for this long. */
const typingMs = 200;

const state = byId("state", HTMLParagraphElement);
const prefixField = new NameField("prefix");
const login = byId("login", HTMLFormElement);
const tokenField = byId("token", HTMLInputElement);
const feed = byId("changes", HTMLOListElement);

const list = new KeyList({ onSelect: (key) => void editor.open(key), onDenied, onTurn });
const table = new RecordTable({ onDenied, onSearch: (next) => location.hash = linkTo(prefix, editor.key, 1, next) });
const editor = new Editor({ onShow, onWrite: () => view().refresh() });

let prefix = "";
/** Null while the page lists keys. */
let search: Search | null = null;
let watching = new AbortController();
/** The state of the watch stream. */
let stream: "Connecting …" | "Live" | "Reconnecting …" | "Not live" = "Connecting …";
/** Why the cluster does not answer; null while it does. */
let outage: string | null = null;
/** The latest changes that are not drawn yet. */
let undrawn: Change[] = [];
let typing: ReturnType<typeof setTimeout> | undefined;

function view(): KeyList | RecordTable {
  return search === null ? list : table;
}

/** A table keeps its page out of the URL. */
function pageNumber(): number {
  return search === null ? list.page : 1;
}

function showLogin(isShown: boolean): void {
  login.hidden = !isShown;
  setAttributes(byId("access", HTMLButtonElement), { "aria-expanded": String(isShown) });
}

function showState(): void {
  if (outage !== null) showMessage(state, `Not live: ${outage}. The page may be out of date.`, "bad");
  else showMessage(state, stream, stream === "Live" ? "good" : stream === "Reconnecting …" ? "bad" : "");
}

function setStream(next: typeof stream): void {
  stream = next;
  showState();
}

/** Returns what the URL fragment names. Without a prefix, that is the key's folder. */
function linked(): { prefix: string; key: string | null; page: number; search: Search | null } {
  const fragment = new URLSearchParams(location.hash.slice(1));
  const key = fragment.get("key") || null;
  const page = Number(/^[1-9]\d*$/.exec(fragment.get("page") ?? "")?.[0] ?? 1);
  const prefix = fragment.get("prefix") ?? key?.slice(0, key.lastIndexOf("/") + 1) ?? "";
  const by = /.\/$/s.test(prefix) ? fragment.get("table") : null;
  return { prefix, key, page, search: by === null ? null : { by, values: fragment.getAll("is") } };
}

function onShow(key: string | null): void {
  list.select(key);
  table.select(key);
  if (key !== linked().key) history.pushState(null, "", linkTo(prefix, key, pageNumber(), search));
}

function onTurn(page: number): void {
  location.hash = linkTo(prefix, editor.key, page);
}

/** Goes to the prefix of a token that covers only a part of the current one, unless the user is typing a prefix. */
function onDenied({ allowedPrefix }: ApiError): void {
  const isBelow = allowedPrefix !== null && allowedPrefix !== prefix && allowedPrefix.startsWith(prefix);
  if (isBelow && document.activeElement !== prefixField.element) replacePrefix(allowedPrefix);
  else showLogin(true);
}

function replacePrefix(wanted: string): void {
  history.replaceState(null, "", linkTo(wanted, editor.key));
  browse(wanted, 1, null);
}

/** Shows what the URL fragment names. Everything is kept there, so that the user can share a link. */
function navigate(): void {
  const { prefix: wanted, key, page, search: next } = linked();
  if (wanted !== prefix || JSON.stringify(next) !== JSON.stringify(search)) browse(wanted, page, next);
  else if (search === null && page !== list.page) list.turnTo(page);
  if (key === editor.key) return;
  if (key === null) editor.close();
  else void editor.open(key);
  // The user may have chosen to keep an unsaved edit.
  history.replaceState(null, "", linkTo(prefix, editor.key, page, search));
}

function onChange(change: Change): void {
  view().changed(change.key);
  editor.changed(change.key);
  if (mayBeInternal(change.key) && !prefix.includes("@")) return;
  if (undrawn.push(change) > listedChanges) undrawn.shift();
}

function drawChanges(): void {
  for (const { key, version } of undrawn.splice(0)) {
    const time = html("time", {}, new Date().toLocaleTimeString());
    const what = html("small", {}, version === 0 ? "deleted" : `version ${version}`);
    feed.prepend(html("li", {}, time, keyLabel(key, prefix), what));
  }
  while (feed.children.length > listedChanges) feed.lastElementChild?.remove();
  view().refreshIfStale();
  editor.refreshIfStale();
}

/**
 * Watches the prefix. Whenever the watch stream starts or restarts, the page reloads the key list and the key in the
 * editor. Both may have changed while there was no stream.
 */
async function follow(): Promise<void> {
  watching.abort();
  const own = new AbortController();
  watching = own;
  const { signal } = own;
  // A hidden tab closes its stream. A browser allows only six connections to a host, and all tabs share them.
  if (document.hidden) return;
  outage = null;
  setStream("Connecting …");
  void checkCluster(signal);
  while (!signal.aborted) {
    const error = await watch(prefix, signal, onChange, () => {
      setStream("Live");
      reload();
    }).catch((error) => error);
    if (signal.aborted) return;
    if (error instanceof ApiError && error.isPermanent) {
      own.abort();
      outage = null;
      setStream("Not live");
      // What the token no longer allows must disappear.
      return reload();
    }
    setStream("Reconnecting …");
    await pause();
  }
}

function reload(): void {
  view().refresh();
  editor.changed(editor.key);
}

function pause(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, pauseMs));
}

/** Keeps checking what a watch does not report: whether the cluster answers, and the expiry time of the open key. */
async function checkCluster(signal: AbortSignal): Promise<void> {
  for (await pause(); !signal.aborted; await pause()) {
    await probe(prefix, signal, (reason) => {
      outage = reason;
      showState();
      if (reason === null) editor.poll();
    });
  }
}

function drawPath(): void {
  let path = "";
  const folders = (prefix.match(/[^/]*\//g) ?? []).map((name) => {
    path += name;
    return html("a", { href: linkTo(path) }, ...visibleName(name));
  });
  byId("path", HTMLElement).replaceChildren(html("a", { href: linkTo("") }, "All keys"), ...folders);
}

/** Shows a page of the keys with a prefix, or a table of the records there. */
function browse(wanted: string, page: number, next: Search | null): void {
  view().stop();
  prefix = wanted;
  search = next;
  setText(byId("access", HTMLElement), tokenLabel());
  if (prefixField.value !== prefix) prefixField.value = prefix;
  undrawn = [];
  feed.replaceChildren();
  drawPath();
  byId("listing", HTMLElement).hidden = search !== null;
  byId("records", HTMLElement).hidden = search === null;
  if (search === null) list.browse(prefix, page);
  else table.browse(prefix, search);
  void follow();
}

prefixField.element.oninput = () => {
  clearTimeout(typing);
  typing = setTimeout(() => replacePrefix(prefixField.value), typingMs);
};
byId("new", HTMLButtonElement).onclick = () => editor.create(prefix);
byId("access", HTMLButtonElement).onclick = () => {
  showLogin(login.hidden !== false);
  tokenField.focus();
};
login.onsubmit = (event) => {
  event.preventDefault();
  setToken(tokenField.value);
  tokenField.value = "";
  showLogin(false);
  browse(prefix, pageNumber(), search);
};
addEventListener("hashchange", navigate);
document.addEventListener("visibilitychange", follow);
setInterval(drawChanges, drawIntervalMs);
browse(linked().prefix, linked().page, linked().search);
navigate();
