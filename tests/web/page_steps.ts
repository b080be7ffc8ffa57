/**
 * What a user does and sees on a page, above all in the key browser.
 *
 * @module
 */
import type { BrowserPage } from "../runtimes/browser_page.ts";
import { until } from "../support/until.ts";

export const literal: (value: unknown) => string = JSON.stringify;

export async function untilValue(page: BrowserPage, expression: string, expected: unknown): Promise<void> {
  let found = "";
  const isEqual = async () => (found = literal(await page.evaluate(expression))) === literal(expected);
  const details = () => `it is ${found}; console: ${page.errors}`;
  await until(`${expression} to be ${literal(expected)}`, isEqual, { details });
}

/** Waits until an element is visible and enabled, and then clicks it with the mouse. */
export function click(page: BrowserPage, selector: string): Promise<void> {
  return page.click(selector);
}

/** Waits until a field is visible and editable, and then replaces its text. */
export function type(page: BrowserPage, id: string, text: string): Promise<void> {
  const attempt = `((it) => it.checkVisibility() && !it.readOnly &&
    (it.value = ${literal(text)}, it.dispatchEvent(new Event("input"))))`;
  return untilValue(page, `${attempt}(document.getElementById("${id}"))`, true);
}

/** Waits for the rows of the list, by their full keys. */
export function untilKeys(page: BrowserPage, keys: readonly string[]): Promise<void> {
  return untilValue(page, `[...document.querySelectorAll("#keys .key")].map((it) => it.title)`, keys);
}

export function untilEditor(page: BrowserPage, value: string): Promise<void> {
  return untilValue(page, `document.getElementById("value").value`, value);
}

export function select(page: BrowserPage, key: string): Promise<void> {
  return click(page, `#keys a:has([title=${literal(key)}])`);
}

/**
 * Opens the key browser. Its `confirm()` dialogs are replaced by a stub that returns the page's global variable
 * `answer`.
 */
export async function openBrowser(
  { page, api }: { page: BrowserPage; api: string },
  prefix: string,
  state: RegExp = /^Live$/,
): Promise<void> {
  await page.open(`${api}/#${new URLSearchParams({ prefix })}`);
  await page.untilText("#state", state);
  await page.evaluate("var answer = true; confirm = () => answer");
}
