/// <reference lib="dom" />
/**
 * A field for a key or a prefix.
 *
 * @module
 */
import { byId, html } from "../common/elements.ts";
import { visibleName } from "./keys_view.ts";

/** An input drops line breaks, which would name another key. So the text up to the last one stands before the input. */
export class NameField {
  readonly element: HTMLInputElement;
  readonly #label = html("span", { class: "fixed" });
  #fixed = "";

  constructor(id: string) {
    this.element = byId(id, HTMLInputElement);
    this.element.before(this.#label);
  }

  get value(): string {
    return this.#fixed + this.element.value;
  }

  set value(name: string) {
    this.#fixed = name.slice(0, Math.max(name.lastIndexOf("\n"), name.lastIndexOf("\r")) + 1);
    this.#label.replaceChildren(...this.#fixed === "" ? [] : visibleName(this.#fixed));
    this.element.value = name.slice(this.#fixed.length);
  }
}
