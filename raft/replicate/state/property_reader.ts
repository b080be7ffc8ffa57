/**
 * Finds out whose code reads a property through a proxy, which the proxy's trap is not told; see `inherited.ts`.
 *
 * @module
 */

/** Any function. */
export type AnyFunction = (...values: never[]) => unknown;

/** A command or selector itself, with its inline callbacks; a package or the runtime; or any other function. */
type Reader = "itself" | "library" | "unknown";

/** A frame in an npm package, a remote module or the runtime. */
const libraryFrame = /[\\/](?:node_modules|npm)[\\/]|[ (](?:https?|node|ext):/;
/** A frame's function name, if it has one, and its file and line. */
const framePattern = /^\s*at (?:(?<name>.*?) \()?(?<file>.*):(?<line>\d+):\d+\)?$/;

/** The readers in the runs of one command or selector. */
export class Readers {
  readonly #code: AnyFunction | undefined;
  /** By the reader's frame, because a whole stack is too slow for each object that a library visits. */
  readonly #known = new Map<string, Reader>();

  constructor(code: AnyFunction | undefined) {
    this.#code = code;
  }

  /** Returns who has triggered the running `trap`. */
  of(trap: AnyFunction): Reader {
    const [frame = ""] = framesBelow(trap, 1);
    const reader = this.#known.get(frame) ?? readerOf(trap, this.#code);
    this.#known.set(frame, reader);
    return reader;
  }
}

function readerOf(trap: AnyFunction, code: AnyFunction | undefined): Reader {
  if (code === undefined) return "unknown";
  const frames = framesBelow(trap);
  const readerFrame = frames[0] ?? "";
  const callerCount = framesBelow(code).length;
  if (callerCount === 0) return readerWithoutCode(readerFrame);
  const depth = frames.length - callerCount;
  const codeFrame = frames[depth - 1] ?? "";
  if (depth === 1 || isInlineCallback(readerFrame, codeFrame, code)) return "itself";
  // In a program that is itself a package, its own functions look like those of a library.
  return libraryFrame.test(readerFrame) && !libraryFrame.test(codeFrame) ? "library" : "unknown";
}

/** A bound function has no frame. On Bun, nor has one that ends in a call, as `names.map(…)` does. */
function readerWithoutCode(readerFrame: string): Reader {
  if (libraryFrame.test(readerFrame)) return "library";
  return "Bun" in globalThis && readerFrame.includes("at <anonymous> ") ? "itself" : "unknown";
}

/** Whether the reader is anonymous, and no further from the running line of `code` than that function is long. */
function isInlineCallback(readerFrame: string, codeFrame: string, code: AnyFunction): boolean {
  const reader = framePattern.exec(readerFrame)?.groups;
  const outer = framePattern.exec(codeFrame)?.groups;
  if (reader === undefined || outer === undefined) return false;
  const isAnonymous = (reader["name"] ?? "<anonymous>") === "<anonymous>";
  const lineCount = Function.prototype.toString.call(code).split("\n").length;
  const isNear = Math.abs(Number(reader["line"]) - Number(outer["line"])) < lineCount;
  return isAnonymous && reader["file"] === outer["file"] && isNear;
}

/** Returns the frames of the callers of `top`, innermost first. */
function framesBelow(top: AnyFunction, limit = Infinity): string[] {
  const { stackTraceLimit } = Error;
  const holder = { stack: "" };
  Error.stackTraceLimit = limit;
  try {
    Error.captureStackTrace(holder, top);
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
  return String(holder.stack).split("\n").slice(1);
}
