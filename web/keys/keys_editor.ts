/// <reference lib="dom" />
/**
 * The key browser's editor. Every write is a compare-and-set on the version that the user has seen. A write therefore
 * never silently overwrites someone else's change, and a repeated write does not take effect twice.
 *
 * @module
 */
import { byId, setText } from "../common/elements.ts";
import { membersOf } from "./json_format.ts";
import { ApiError, collectionsAmong, missing, readKey, reasonOf, type Stored, writeKey } from "./keys_api.ts";
import { showMessage, visibleName } from "./keys_view.ts";
import { NameField } from "./name_field.ts";
import { ValueField } from "./value_field.ts";
import { isInternal } from "../../kv/state/collections/internal_keys.ts";

/** What the editor reports. */
export interface EditorEvents {
  /** Called with the key that the editor now shows, or with null if it shows none. */
  readonly onShow: (key: string | null) => void;
  readonly onWrite: () => void;
}

/** Number of bytes shown of a binary value. */
const shownBytes = 1_024;

function textOf({ value }: Stored): string {
  if (typeof value === "string") return value;
  const digits = Array.from(value.subarray(0, shownBytes), (byte) => byte.toString(16).padStart(2, "0"));
  return digits.join(" ") + (value.length > shownBytes ? " …" : "");
}

/** Whether a key is one of the several that make up a job (`kv/client/queue/keys.ts`). They must change together. */
function isOfJob(key: string, { value }: Stored): boolean {
  return /\/@(?:jobs|queued|running|failed)\//.test(key) && typeof value === "string" &&
    /^(?:\{"at":"(?:ready|later)\/\d{16}"|\d{6},\d)/.test(value);
}

/** Returns why a key can be neither saved nor deleted here, or "". */
function whyProtected(key: string, stored: Stored): string {
  if (isOfJob(key, stored)) return "part of a queue's job; remove or retry the job with balsa queue";
  const isMaintained = /^[^@]+@(?:i|meta)\//.test(key) && isInternal(key, stored.value);
  return isMaintained ? "maintained by the store for a collection; change the records instead" : "";
}

/** Throws if an edit gives a record an `id` that no program would see, because the key decides it. */
async function checkId(key: string, value: string, base: Stored, signal: AbortSignal): Promise<void> {
  const idOf = (text: unknown): string | undefined => typeof text === "string" ? membersOf(text)?.get("id") : undefined;
  const start = key.lastIndexOf("/") + 1;
  const [given, id] = [idOf(value), key.slice(start)];
  if (start === 0 || given === undefined || given === idOf(base.value) || JSON.parse(given) === id) return;
  const names = await collectionsAmong([key.slice(0, start - 1)], signal)
    .catch((error) => Promise.reject(new ApiError(0, reasonOf(error))));
  const question = `If this key is a record of a collection, its id remains ${JSON.stringify(id)}. Save it anyway?`;
  if (names === null ? confirm(question) : names.length === 0) return;
  const advice = "for another id, save the record under a new key";
  throw new ApiError(0, `the key decides a record's id, so it must be ${JSON.stringify(id)}; ${advice}`);
}

/** Returns why a value is read-only, or "" if it is editable. */
function whyReadOnly(key: string, stored: Stored): string {
  const { value } = stored;
  const protection = whyProtected(key, stored);
  if (protection !== "") return protection;
  if (typeof value !== "string") return "binary, shown in hexadecimal and read-only";
  return value.includes("\r") ? "read-only, because a browser would drop its carriage returns" : "";
}

function detailsOf(key: string, stored: Stored): string {
  const { value, version, expiry } = stored;
  if (version === 0) return "The key does not exist. Saving creates it.";
  const { length } = typeof value === "string" ? new TextEncoder().encode(value) : value;
  const size = `${length.toLocaleString("en")} ${length === 1 ? "byte" : "bytes"}`;
  const expires = expiry === undefined ? "" : `expires ${expiry.toLocaleString()}`;
  return [`Version ${version}`, size, whyReadOnly(key, stored), expires].filter((part) => part !== "").join(" · ");
}

/** Shows, edits, creates and deletes one key. */
export class Editor {
  readonly #events: EditorEvents;
  readonly #form = byId("editor", HTMLFormElement);
  readonly #name = new NameField("name");
  readonly #field = new ValueField();
  readonly #value = this.#field.element;
  readonly #result = byId("result", HTMLParagraphElement);
  #key: string | null = null;
  /** The key's version and value on which the user's edit is based. */
  #base = missing;
  /** Whether {@link #base} has been read. Until then, the key cannot be edited. */
  #isRead = false;
  /** Whether the last read was refused, so that polling would be in vain. */
  #isRefused = false;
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
    // The second click of a double click must not answer a conflict that the user has had no time to read.
    this.#form.addEventListener("click", (event) => {
      if (event.detail < 2 || !(event.target instanceof HTMLButtonElement)) return;
      event.preventDefault();
      event.stopPropagation();
    }, { capture: true });
    this.#value.oninput = () => {
      if (this.#result.matches(".good")) showMessage(this.#result, "");
    };
    byId("format", HTMLElement).addEventListener("change", () => this.#setConflict(this.#theirs));
    byId("overwrite", HTMLButtonElement).onclick = () => this.#save(this.#theirs?.version ?? 0);
    byId("discard", HTMLButtonElement).onclick = ({ target }) => {
      this.#show(this.#key ?? this.#name.value, this.#theirs ?? missing);
      this.#isStale = true;
      this.#restoreFocus(target);
    };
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
    this.#form.scrollIntoView({ block: "nearest" });
    await this.#run(false, (signal) => this.#refresh(key, signal));
  }

  /** Closes the editor, unless the user wants to keep an unsaved edit. */
  close(): void {
    this.#reset(false);
  }

  /** Opens the editor for a new key, with `prefix` filled in as the start of its name. */
  create(prefix: string): void {
    if (!this.#reset(true)) return;
    this.#name.value = prefix;
    this.#name.element.focus();
  }

  /** Notes that a key may have changed. */
  changed(key: string | null): void {
    if (key === this.#key) this.#isStale = true;
  }

  /** Notes a change that no watch reports: of the expiry time, or of a key outside the prefix. */
  poll(): void {
    this.#isStale ||= !this.#isRefused;
  }

  /** Reads the key again if it may have changed. An unsaved edit is kept. */
  refreshIfStale(): void {
    const key = this.#key;
    if (!this.#isStale || key === null || this.#running !== null) return;
    this.#isStale = false;
    void this.#run(false, (signal) => this.#refresh(key, signal));
  }

  async #refresh(key: string, signal: AbortSignal): Promise<void> {
    this.#isRefused = false;
    try {
      const stored = await readKey(key, signal, this.#theirs ?? this.#base);
      // The user decides about the conflict that they see. If the key has changed again, the next write shows that.
      if (signal.aborted || this.#theirs !== null) return;
      if (this.#isRead && stored.version === this.#base.version) {
        this.#base = stored;
        return setText(byId("details", HTMLElement), detailsOf(key, stored));
      }
      if (!this.#field.isEdited) return this.#show(key, stored);
      // Do not replace the message of a failed write, which matters more.
      if (this.#result.matches(".warning, .bad")) return;
      showMessage(this.#result, "The key has changed since you opened it.", "warning");
    } catch (error) {
      if (signal.aborted) return;
      this.#isRefused = error instanceof ApiError && error.isPermanent;
      // The page's header reports an outage.
      if (this.#isRead && !this.#isRefused) return;
      // The user's own edit stays, so that it can be saved with another token.
      if (this.#field.isEdited) this.#setConflict(null);
      else this.#show(key, null);
      showMessage(this.#result, `Cannot read the key: ${reasonOf(error)}.`, "bad");
    }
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

  /** `stored` is null if the key's state is unknown. */
  #show(key: string | null, stored: Stored | null, keepsEdit = false): void {
    this.#key = key;
    this.#base = stored ?? missing;
    this.#isRead = stored !== null;
    this.#name.element.hidden = key !== null;
    if (key !== null) this.#name.value = "";
    byId("key", HTMLElement).hidden = key === null;
    byId("key", HTMLElement).replaceChildren(...visibleName(key ?? ""));
    setText(byId("details", HTMLElement), key === null || stored === null ? "" : detailsOf(key, stored));
    this.#field.show(textOf(this.#base), keepsEdit);
    const isReadOnly = key !== null && (stored === null || whyReadOnly(key, stored) !== "");
    this.#value.readOnly = isReadOnly;
    byId("save", HTMLElement).hidden = isReadOnly;
    byId("delete", HTMLElement).hidden = this.#base.version === 0 || whyProtected(key ?? "", this.#base) !== "";
    this.#setConflict(null);
    showMessage(this.#result, "");
    this.#events.onShow(key);
  }

  #setConflict(theirs: Stored | null): void {
    this.#theirs = theirs;
    byId("conflict", HTMLElement).hidden = theirs === null;
    setText(byId("overwrite", HTMLElement), theirs?.version === 0 ? "Create it again" : "Overwrite");
    byId("theirs", HTMLElement).hidden = theirs?.version === 0;
    setText(byId("theirs", HTMLElement), this.#field.laidOut(textOf(theirs ?? missing)));
    // Lock the name field during a conflict. Otherwise the user could change the name, and "Overwrite" would write to a
    // different key.
    this.#name.element.readOnly = theirs !== null;
  }

  #save(version: number): void {
    const key = this.#key ?? this.#name.value;
    const value = this.#field.value;
    if (key === "") return showMessage(this.#result, "Enter a key.", "bad");
    if (value === null) {
      return showMessage(this.#result, `Not saved: this is not valid JSON${this.#field.pointAtFault()}.`, "bad");
    }
    const question = (): string => `The stored value is JSON, and your edit is not${this.#field.pointAtFault()}.`;
    if (this.#field.breaksJson && !confirm(`${question()} Save it anyway?`)) return;
    this.#write(key, value, version);
  }

  #delete(): void {
    const key = this.#key;
    // During a conflict, the user has seen the newer version too.
    const version = this.#theirs?.version || this.#base.version;
    if (key !== null && confirm(`Delete ${key}?`)) this.#write(key, null, version);
  }

  /** Saves a value, or deletes the key if it is null. Then shows what the store holds, which may be something else. */
  #write(key: string, value: string | null, version: number): void {
    const typed = this.#value.value;
    const [done, notDone] = value === null ? ["Deleted", "Not deleted"] : ["Saved", "Not saved"];
    void this.#run(true, async (signal) => {
      try {
        if (value !== null) await checkId(key, value, this.#base, signal);
        const written = await writeKey(key, value, version, signal);
        if (written === null) return this.#showConflict(key, notDone, await readKey(key, signal).catch(() => null));
        const own = { version: written, value: value ?? "" };
        const stored = await readKey(key, signal, own).catch(() => own);
        const isCurrent = stored.version === written;
        // Keep what was typed during the request. It is based on the user's own write.
        const keepsEdit = this.#value.value !== typed;
        this.#show(key, keepsEdit && !isCurrent ? own : stored, keepsEdit);
        if (!isCurrent) showMessage(this.#result, `${done}, but the key has changed again since.`, "warning");
        else if (!keepsEdit) showMessage(this.#result, `${done}.`, "good");
        this.#events.onWrite();
      } catch (error) {
        const isUnknown = !(error instanceof ApiError) || error.isUnknown;
        const unknown = `Not confirmed: ${reasonOf(error)}. The write may have happened; repeating it is safe.`;
        const place = error instanceof ApiError && error.status === 422 ? this.#field.pointAtFault() : "";
        showMessage(this.#result, isUnknown ? unknown : `${notDone}: ${reasonOf(error)}${place}.`, "bad");
      }
    });
  }

  /** `theirs` is null if it could not be read. */
  #showConflict(key: string, notDone: string, theirs: Stored | null): void {
    let reason = this.#key === null ? "the key exists already." : "the key has changed.";
    if (theirs?.version === 0) {
      const mayHaveExpired = this.#base.expiry !== undefined;
      reason = mayHaveExpired
        ? "the key has expired or was deleted. Created again, it has no TTL."
        : "the key was deleted.";
    }
    const hasOwnValue = this.#field.isEdited || this.#key === null;
    // A protected key must not be overwritten, and neither must a value that the user cannot see.
    const isChoice = hasOwnValue && theirs !== null && whyProtected(key, theirs) === "";
    if (!hasOwnValue) this.#show(key, theirs);
    this.#setConflict(isChoice ? theirs : null);
    if (isChoice && theirs.version > 0) reason += ` Version ${theirs.version} is:`;
    showMessage(this.#result, `${notDone}: ${reason}`, "warning");
  }

  /** A control loses the focus when it is disabled or hidden. Returns it there, or else to the key's heading. */
  #restoreFocus(control: EventTarget | null): void {
    const isLost = document.activeElement === document.body || document.activeElement === control;
    if (!isLost || !(control instanceof HTMLElement) || !this.#form.contains(control)) return;
    (control.checkVisibility() ? control : byId("key", HTMLElement)).focus();
  }

  #setRunning(running: AbortController | null, isWriting: boolean): void {
    this.#running = running;
    this.#isWriting = isWriting;
    for (const button of this.#form.querySelectorAll("button")) button.disabled = isWriting;
  }

  /** Aborts the read in flight, if any, then runs `action`, which must not reject. Does nothing during a write. */
  async #run(isWrite: boolean, action: (signal: AbortSignal) => Promise<void>): Promise<void> {
    if (this.#isWriting) return;
    this.#running?.abort();
    const running = new AbortController();
    const focused = document.activeElement;
    this.#setRunning(running, isWrite);
    if (isWrite) showMessage(this.#result, "Writing …");
    await action(running.signal);
    if (!running.signal.aborted) this.#setRunning(null, false);
    if (isWrite) this.#restoreFocus(focused);
  }
}
