/// <reference lib="dom" />
/**
 * The key browser's editor. Every write is a compare-and-set on the version that the user has seen. A write therefore
 * never silently overwrites someone else's change, and a repeated write does not take effect twice.
 *
 * @module
 */
import { byId, setText } from "../common/elements.ts";
import { deleteKey, readKey, type Stored, writeKey } from "./keys_api.ts";
import { messageOf, showMessage, visibleName } from "./keys_view.ts";
import { ValueField } from "./value_field.ts";

/** What the editor reports. */
export interface EditorEvents {
  /** Called with the key that the editor now shows, or with null if it shows none. */
  readonly onShow: (key: string | null) => void;
  readonly onWrite: () => void;
}

const missing: Stored = { version: 0, value: "" };
/** Number of bytes shown of a binary value. */
const shownBytes = 1_024;

function textOf({ value }: Stored): string {
  if (typeof value === "string") return value;
  const digits = Array.from(value.subarray(0, shownBytes), (byte) => byte.toString(16).padStart(2, "0"));
  return digits.join(" ") + (value.length > shownBytes ? " …" : "");
}

/** Returns why a value is read-only, or "" if it is editable. A value is read-only if a text area would corrupt it. */
function whyReadOnly({ value }: Stored): string {
  if (typeof value !== "string") return "binary, shown in hexadecimal and read-only";
  return value.includes("\r") ? "read-only, because a browser would drop its carriage returns" : "";
}

function detailsOf(stored: Stored): string {
  const { value, version, expiry } = stored;
  if (version === 0) return "The key does not exist. Saving creates it.";
  const { length } = typeof value === "string" ? new TextEncoder().encode(value) : value;
  const size = `${length.toLocaleString("en")} ${length === 1 ? "byte" : "bytes"}`;
  const expires = expiry === undefined ? "" : `expires ${expiry.toLocaleString()}`;
  return [`Version ${version}`, size, whyReadOnly(stored), expires].filter((part) => part !== "").join(" · ");
}

/** Shows, edits, creates and deletes one key. */
export class Editor {
  readonly #events: EditorEvents;
  readonly #form = byId("editor", HTMLFormElement);
  readonly #name = byId("name", HTMLInputElement);
  readonly #field = new ValueField();
  readonly #value = this.#field.element;
  readonly #result = byId("result", HTMLParagraphElement);
  #key: string | null = null;
  /** The key's version and value on which the user's edit is based. */
  #base = missing;
  /**
   * The version and value that the store holds for the key. They are read when a save fails with a version conflict.
   * Null if there is no unresolved conflict.
   */
  #theirs: Stored | null = null;
  /**
   * The controller of the requests in flight. Each new user action aborts those requests, so that a late response for
   * one key is never shown as the value of another key.
   */
  #running: AbortController | null = null;
  #isWriting = false;
  #isStale = false;

  constructor(events: EditorEvents) {
    this.#events = events;
    this.#form.onsubmit = (event) => {
      event.preventDefault();
      this.#save(this.#base.version);
    };
    byId("overwrite", HTMLButtonElement).onclick = () => this.#save(this.#theirs?.version ?? 0);
    byId("discard", HTMLButtonElement).onclick = () => this.#show(this.#key ?? this.#name.value, this.#theirs);
    byId("delete", HTMLButtonElement).onclick = () => this.#delete();
    byId("close", HTMLButtonElement).onclick = () => this.close();
    addEventListener("beforeunload", (event) => void (this.#field.isEdited && event.preventDefault()));
  }

  /** The key that is shown; null if there is none, or if it is not saved yet. */
  get key(): string | null {
    return this.#key;
  }

  /** Shows a key with its value. */
  async open(key: string): Promise<void> {
    if (!this.#reset(true, key)) return;
    setText(byId("details", HTMLElement), "");
    // Typing or saving must wait for the value.
    this.#value.readOnly = true;
    byId("actions", HTMLElement).hidden = true;
    this.#form.scrollIntoView({ block: "nearest" });
    await this.#run(false, async (signal) => this.#show(key, await readKey(key, signal)));
  }

  /** Closes the editor, unless the user wants to keep an unsaved edit. */
  close(): void {
    this.#reset(false);
  }

  /** Opens the editor for a new key, with `prefix` filled in as the start of its name. */
  create(prefix: string): void {
    if (!this.#reset(true)) return;
    this.#name.value = prefix;
    this.#name.focus();
  }

  /** Notes that a key may have changed. */
  changed(key: string | null): void {
    if (key === this.#key) this.#isStale = true;
  }

  /** Reads the key again if it may have changed. An unsaved edit is kept. */
  refreshIfStale(): void {
    const key = this.#key;
    if (!this.#isStale || key === null || this.#running !== null || this.#theirs !== null) return;
    this.#isStale = false;
    void this.#run(false, async (signal) => {
      const stored = await readKey(key, signal);
      // If the version is unchanged, there is normally nothing new to show. The exception is a read-only value field:
      // `open` may have failed and left the field locked, and showing the result of this read unlocks it.
      if ((stored ?? missing).version === this.#base.version && !this.#value.readOnly) return;
      if (!this.#field.isEdited) return this.#show(key, stored);
      // Do not replace the message of a failed write, which matters more.
      if (this.#result.matches(".warning, .bad")) return;
      showMessage(this.#result, "The key has changed since you opened it.", "warning");
    });
  }

  /**
   * Empties the editor. Does nothing and returns false during a write, or if the user wants to keep an unsaved edit.
   */
  #reset(isOpen: boolean, key: string | null = null): boolean {
    // Refuse while a write is in flight, or the user would never see its outcome.
    if (this.#isWriting) return false;
    if (this.#field.isEdited && !confirm("Discard your unsaved edit?")) return false;
    this.#running?.abort();
    this.#setRunning(null, false);
    this.#form.hidden = !isOpen;
    byId("placeholder", HTMLElement).hidden = isOpen;
    this.#show(key, null);
    return true;
  }

  #show(key: string | null, stored: Stored | null, keepsEdit = false): void {
    this.#key = key;
    this.#base = stored ?? missing;
    this.#name.hidden = key !== null;
    byId("key", HTMLElement).hidden = key === null;
    byId("key", HTMLElement).replaceChildren(...visibleName(key ?? ""));
    setText(byId("details", HTMLElement), key === null ? "" : detailsOf(this.#base));
    this.#field.show(textOf(this.#base), keepsEdit);
    const isReadOnly = whyReadOnly(this.#base) !== "";
    this.#value.readOnly = isReadOnly;
    byId("save", HTMLElement).hidden = isReadOnly;
    byId("delete", HTMLElement).hidden = stored === null || stored.version === 0;
    this.#setConflict(null);
    showMessage(this.#result, "");
    this.#events.onShow(key);
  }

  #setConflict(theirs: Stored | null): void {
    this.#theirs = theirs;
    byId("conflict", HTMLElement).hidden = theirs === null;
    byId("actions", HTMLElement).hidden = theirs !== null;
    byId("theirs", HTMLElement).hidden = theirs?.version === 0;
    setText(byId("theirs", HTMLElement), textOf(theirs ?? missing));
    // Lock the name field during a conflict. Otherwise the user could change the name, and "Overwrite" would write to a
    // different key.
    this.#name.readOnly = theirs !== null;
  }

  #save(version: number): void {
    const key = this.#key ?? this.#name.value;
    const value = this.#field.value;
    const typed = this.#value.value;
    if (key === "") return showMessage(this.#result, "Enter a key.", "bad");
    if (value === null) {
      return showMessage(
        this.#result,
        "Not saved: this is not valid JSON. To save it as text, turn formatting off.",
        "bad",
      );
    }
    void this.#run(true, async (signal) => {
      const saved = await writeKey(key, value, version, signal);
      if (saved !== null) {
        const { expiry } = this.#theirs ?? this.#base;
        // Keep what was typed during the request.
        this.#show(key, { version: saved, value, expiry }, this.#value.value !== typed);
        showMessage(this.#result, "Saved.", "good");
        return this.#events.onWrite();
      }
      const theirs = await readKey(key, signal) ?? missing;
      this.#setConflict(theirs);
      const what = version === 0 ? "the key exists already" : "the key has changed";
      const now = theirs.version === 0 ? "the key was deleted." : `${what}. Version ${theirs.version} is:`;
      showMessage(this.#result, `Not saved: ${now}`, "warning");
    });
  }

  #delete(): void {
    const key = this.#key;
    const { version } = this.#base;
    if (key === null || !confirm(`Delete ${key}?`)) return;
    void this.#run(true, async (signal) => {
      if (await deleteKey(key, version, signal)) {
        this.#show(key, null);
        showMessage(this.#result, "Deleted.", "good");
        return this.#events.onWrite();
      }
      const stored = await readKey(key, signal);
      if (!this.#field.isEdited) this.#show(key, stored);
      showMessage(this.#result, "Not deleted: the key has changed.", "warning");
    });
  }

  #setRunning(running: AbortController | null, isWriting: boolean): void {
    this.#running = running;
    this.#isWriting = isWriting;
    for (const button of this.#form.querySelectorAll("button")) button.disabled = isWriting;
  }

  /**
   * Aborts the read in flight, if any, then runs `action` and shows any error. Does nothing while a write is in flight.
   */
  async #run(isWrite: boolean, action: (signal: AbortSignal) => Promise<void>): Promise<void> {
    if (this.#isWriting) return;
    this.#running?.abort();
    const running = new AbortController();
    this.#setRunning(running, isWrite);
    if (isWrite) showMessage(this.#result, "Writing …");
    try {
      await action(running.signal);
    } catch (error) {
      if (!running.signal.aborted) showMessage(this.#result, messageOf(error), "bad");
    }
    if (!running.signal.aborted) this.#setRunning(null, false);
  }
}
