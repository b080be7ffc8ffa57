/** Lets a test read the warnings that Balsa prints. */

/** Collects what is written with `console.warn`. */
export function captureWarnings(): Disposable & { readonly lines: string[] } {
  const { warn } = console;
  const lines: string[] = [];
  console.warn = (line) => lines.push(String(line));
  return { lines, [Symbol.dispose]: () => console.warn = warn };
}
