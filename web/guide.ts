/// <reference lib="dom" />
/**
 * The script of the site's pages: the search box, and a copy button for each code block.
 *
 * @module
 */
import { byId } from "./common/elements.ts";
import { enableSearch } from "./search.ts";

/** Copies a block's code, and returns the button's new label, which reports the outcome. */
async function copy(block: HTMLElement, code: Element): Promise<string> {
  try {
    await navigator.clipboard.writeText(block.dataset.copy ?? code.textContent ?? "");
    return "Copied";
  } catch {
    // A page that is served over plain HTTP has no access to the clipboard. Select the code, so that the user can copy
    // it.
    getSelection()?.selectAllChildren(code);
    return "Selected";
  }
}

document.querySelectorAll<HTMLElement>(".block").forEach((block) => {
  const code = block.querySelector("code");
  if (code === null) return;
  const button = Object.assign(document.createElement("button"), { type: "button", textContent: "Copy" });
  button.setAttribute("aria-live", "polite");
  button.onclick = async () => {
    button.textContent = await copy(block, code);
  };
  const reset = (): void => {
    button.textContent = "Copy";
  };
  button.onblur = reset;
  button.onmouseleave = reset;
  block.append(button);
});

enableSearch(byId("search", HTMLFormElement));

// The sidebar is taller than most windows. Scroll it, but not the page, to the current page's table of contents.
const sidebar = byId("all-guides", HTMLElement);
sidebar.scrollTop = (sidebar.querySelector<HTMLElement>("[aria-current]")?.offsetTop ?? 0) - innerHeight / 3;
