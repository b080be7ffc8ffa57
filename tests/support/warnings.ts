/** Lets a test read the warnings that Balsa prints. */
import { stub } from "@std/testing/mock";

/** Collects what is written with `console.warn`. */
export function captureWarnings(): Disposable & { readonly lines: string[] } {
  const lines: string[] = [];
  const warn = stub(console, "warn", (line) => void lines.push(String(line)));
  return { lines, [Symbol.dispose]: () => warn[Symbol.dispose]() };
}
