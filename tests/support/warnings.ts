/** Lets a test read the warnings that Balsa prints. */
import { stub } from "@std/testing/mock";
import { forgetWarnings } from "../../raft/common/arguments.ts";

/** Collects what is written with `console.warn`, including the warnings that an earlier test has already caused. */
export function captureWarnings(): Disposable & { readonly lines: string[] } {
  forgetWarnings();
  const lines: string[] = [];
  const warn = stub(console, "warn", (line) => void lines.push(String(line)));
  return { lines, [Symbol.dispose]: () => warn[Symbol.dispose]() };
}
