/// <reference lib="dom" />
/**
 * Adds a copy button to each code block of the site.
 *
 * @module
 */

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
  button.onclick = async () => button.textContent = await copy(block, code);
  button.onblur = button.onmouseleave = () => button.textContent = "Copy";
  block.append(button);
});
