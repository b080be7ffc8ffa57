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
import { keyLabel, showMessage } from "./keys_view.ts";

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
const editor = new Editor({ onShow: (key) => list.select(key), onWrite: () => list.refresh() });

let prefix = "";
let watching = new AbortController();
/** The latest changes that are not drawn yet. */
let undrawn: Change[] = [];
let typing: ReturnType<typeof setTimeout> | undefined;

function showLogin(isShown: boolean): void {
  login.hidden = !isShown;
  setAttributes(byId("access", HTMLButtonElement), { "aria-expanded": String(isShown) });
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
  const { signal } = watching = new AbortController();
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

/**
 * Reads the prefix from the URL fragment, and shows the first page of its keys. The prefix is kept in the URL so that
 * the user can share a link to it.
 */
function browse(): void {
  prefix = new URLSearchParams(location.hash.slice(1)).get("prefix") ?? "";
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
    history.replaceState(null, "", `#${new URLSearchParams({ prefix: prefixField.value })}`);
    browse();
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
  browse();
};
addEventListener("hashchange", browse);
document.addEventListener("visibilitychange", follow);
setInterval(drawChanges, drawIntervalMs);
browse();
