/// <reference lib="dom" />
/**
 * The editor's text area. It shows JSON of one line formatted, and turns an edit of it back into one line.
 *
 * @module
 */
import { byId } from "../common/elements.ts";
import { compactJson, formatJson, isJsonDocument, jsonFaultOf } from "./json_format.ts";

const formattedLine = (stored: string): string | null => /[\r\n]/.test(stored) ? null : formatJson(stored);

/** The text area, with its switch for formatting. */
export class ValueField {
  readonly element = byId("value", HTMLTextAreaElement);
  readonly #switch = byId("format", HTMLInputElement);
  /** The stored text on which the edit is based. */
  #stored = "";
  /** The stored text in formatted form; null if it is not JSON of one line. */
  #formatted: string | null = null;

  constructor() {
    this.#switch.onchange = () => {
      const { value } = this.element;
      if (value === this.#stored || value === this.#formatted) this.element.value = this.#unedited;
      else this.element.value = (this.#switch.checked ? formatJson(value) : compactJson(value)) ?? value;
    };
  }

  /** Whether the user has changed the text. */
  get isEdited(): boolean {
    return !this.element.readOnly && this.element.value !== this.#unedited;
  }

  /** The value to save; null if the field is for JSON, and its text is not. */
  get value(): string | null {
    if (!this.#isFormatting) return this.element.value;
    return this.isEdited ? compactJson(this.element.value) : this.#stored;
  }

  /** Whether the stored text is JSON, and the field's text is not. */
  get breaksJson(): boolean {
    return isJsonDocument(this.#stored) && compactJson(this.element.value) === null;
  }

  /** Shows a stored text. With `keepsEdit`, only bases the field's current text on it. */
  show(stored: string, keepsEdit = false): void {
    this.#stored = stored;
    this.#formatted = formattedLine(stored);
    byId("formatting", HTMLElement).hidden = this.#formatted === null;
    if (!keepsEdit && this.element.value !== this.#unedited) this.element.value = this.#unedited;
  }

  /** Returns another stored text as the field would show it, so that the user can compare them. */
  laidOut(stored: string): string {
    return (this.#switch.checked ? formattedLine(stored) : null) ?? stored;
  }

  /** Moves the caret to where the text stops being JSON, and returns a clause that names the place; "" if it is JSON. */
  pointAtFault(): string {
    const fault = jsonFaultOf(this.element.value);
    if (fault === null) return "";
    this.element.focus();
    this.element.setSelectionRange(fault.offset, fault.offset);
    return `; see ${fault.place}`;
  }

  get #isFormatting(): boolean {
    return this.#switch.checked && this.#formatted !== null;
  }

  get #unedited(): string {
    return (this.#switch.checked ? this.#formatted : null) ?? this.#stored;
  }
}
