/// <reference lib="dom" />
/**
 * The entry point of the key browser. It wires up the key list, the editor and the feed of changes, and asks the user
 * for an access token.
 *
 * @module
 */
import { byId, html, setAttributes } from "../common/elements.ts";
import { ApiError, type Change, setToken, watch } from "./keys_api.ts";
import { Editor } from "./keys_editor.ts";
import { KeyList } from "./keys_list.ts";
import { keyLabel, linkTo, showMessage } from "./keys_view.ts";

/** Maximum number of changes listed. */
const listedChanges = 50;
/** Changes are drawn in batches at this interval, so that a busy store does not freeze the page. */
const drawIntervalMs = 300;
const reconnectMs = 2_000;
/** The page applies a new prefix once the user has stopped typing for this long. */
const typingMs = 200;

const state = byId("state", HTMLParagraphElement);
const prefixField = byId("prefix", HTMLInputElement);
const login = byId("login", HTMLFormElement);
const tokenField = byId("token", HTMLInputElement);
const feed = byId("changes", HTMLOListElement);

const list = new KeyList({ onSelect: (key) => void editor.open(key), onDenied: () => showLogin(true) });
const editor = new Editor({ onShow, onWrite: () => list.refresh() });

let prefix = "";
let watching = new AbortController();
/** The latest changes that are not drawn yet. */
let undrawn: Change[] = [];
let typing: ReturnType<typeof setTimeout> | undefined;

function showLogin(isShown: boolean): void {
  login.hidden = !isShown;
  setAttributes(byId("access", HTMLButtonElement), { "aria-expanded": String(isShown) });
}

/** Returns what the URL fragment names. Without a prefix, that is the key's folder. */
function linked(): { prefix: string; key: string | null } {
  const fragment = new URLSearchParams(location.hash.slice(1));
  const key = fragment.get("key") || null;
  return { prefix: fragment.get("prefix") ?? key?.slice(0, key.lastIndexOf("/") + 1) ?? "", key };
}

function onShow(key: string | null): void {
  list.select(key);
  if (key !== linked().key) history.pushState(null, "", linkTo(prefix, key));
}

/** Shows what the URL fragment names. The prefix and the key are kept there, so that the user can share a link. */
function navigate(): void {
  const { prefix: wanted, key } = linked();
  if (wanted !== prefix) browse(wanted);
  if (key === editor.key) return;
  if (key === null) editor.close();
  else void editor.open(key);
  // The user may have chosen to keep an unsaved edit.
  history.replaceState(null, "", linkTo(prefix, editor.key));
}

function onChange(change: Change): void {
  list.changed(change.key);
  editor.changed(change.key);
  if (undrawn.push(change) > listedChanges) undrawn.shift();
}

function drawChanges(): void {
  for (const { key, version } of undrawn.splice(0)) {
    const time = html("time", {}, new Date().toLocaleTimeString());
    const what = html("small", {}, version === 0 ? "deleted" : `version ${version}`);
    feed.prepend(html("li", {}, time, keyLabel(key, prefix), what));
  }
  while (feed.children.length > listedChanges) feed.lastElementChild?.remove();
  list.refreshIfStale();
  editor.refreshIfStale();
}

/**
 * Watches the prefix. Whenever the watch stream starts or restarts, the page reloads the key list and the key in the
 * editor. Both may have changed while there was no stream.
 */
async function follow(): Promise<void> {
  watching.abort();
  watching = new AbortController();
  const { signal } = watching;
  // A hidden tab closes its stream. A browser allows only six connections to a host, and all tabs share them.
  while (!signal.aborted && !document.hidden) {
    try {
      await watch(prefix, signal, onChange, () => {
        showMessage(state, "Live", "good");
        list.refresh();
        editor.changed(editor.key);
      });
    } catch (error) {
      if (signal.aborted) return;
      if (error instanceof ApiError && error.isPermanent) return showMessage(state, "Not live");
    }
    if (!signal.aborted) showMessage(state, "Reconnecting …", "bad");
    await new Promise((resolve) => setTimeout(resolve, reconnectMs));
  }
}

/** Shows the first page of the keys with a prefix. */
function browse(wanted: string): void {
  prefix = wanted;
  if (prefixField.value !== prefix) prefixField.value = prefix;
  undrawn = [];
  feed.replaceChildren();
  showMessage(state, "Connecting …");
  list.browse(prefix);
  void follow();
}

prefixField.oninput = () => {
  clearTimeout(typing);
  typing = setTimeout(() => {
    history.replaceState(null, "", linkTo(prefixField.value, editor.key));
    browse(prefixField.value);
  }, typingMs);
};
byId("new", HTMLButtonElement).onclick = () => editor.create(prefix);
byId("access", HTMLButtonElement).onclick = () => {
  showLogin(login.hidden !== false);
  tokenField.focus();
};
login.onsubmit = (event) => {
  event.preventDefault();
  setToken(tokenField.value.trim());
  tokenField.value = "";
  showLogin(false);
  browse(prefix);
};
addEventListener("hashchange", navigate);
document.addEventListener("visibilitychange", follow);
setInterval(drawChanges, drawIntervalMs);
browse(linked().prefix);
navigate();
