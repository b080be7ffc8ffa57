/**
 * Reads a request's body within its limits.
 *
 * @module
 */
import type { Budget } from "./callers.ts";
import { Problem } from "./replies.ts";
import { type Incoming, invalid } from "./request.ts";
import type { Value } from "../values.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

/**
 * Request bodies up to this size, in bytes, are exempt from the limit on body bytes in flight. Large, slow uploads
 * therefore cannot block small writes. The limit on the number of requests still applies.
 */
const smallBodyBytes = 16 * 1024;

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Returns whether a request's headers announce a body. A chunked body may still be empty. */
export function hasBody(request: Incoming): boolean {
  return Number(request.header("content-length")) > 0 || request.header("transfer-encoding") !== null;
}

/** Throws unless the body is a whole value, as it is to be stored. */
function checkPlain(request: Incoming): void {
  const transfer = request.header("transfer-encoding");
  const coding = request.header("content-encoding");
  if (transfer !== null && transfer.toLowerCase() !== "chunked") {
    throw new Problem("unsupported", `Cannot read the transfer coding ${quote(transfer)}: use only chunked`);
  }
  if (coding !== null && coding.toLowerCase() !== "identity") {
    const detail = `Cannot read the content coding ${quote(coding)}: send the plain value`;
    throw new Problem("unsupportedEncoding", detail, { "accept-encoding": "identity" });
  }
  if (request.header("content-type")?.startsWith("multipart/form-data")) {
    throw invalid("the body is a form; send the plain value, as with curl --data-binary");
  }
  if (request.header("content-range") !== null) throw invalid("the body is only part of a value; send all of it");
}

/**
 * The body of one request. Its bytes count towards a budget until {@link release}: a declared length from the start,
 * and chunks as they arrive.
 *
 * The chunks are copied into one buffer. A list of chunks could take hundreds of times the body's size in memory,
 * because a client can send one-byte chunks.
 */
export class Body {
  readonly #budget: Budget;
  readonly #maxBytes: number;
  #buffer: Uint8Array = new Uint8Array(0);
  #length = 0;
  #chargedBytes = 0;

  /** `maxBytes` is 0 for a route that takes no body. */
  constructor(budget: Budget, maxBytes: number) {
    this.#budget = budget;
    this.#maxBytes = maxBytes;
  }

  /** Returns the body as a string if it is UTF-8 and is not declared as binary, and as bytes otherwise. */
  async read(request: Incoming): Promise<Value> {
    this.#reserve(Number(request.header("content-length")));
    checkPlain(request);
    try {
      await request.readBody((chunk) => this.#add(chunk));
    } catch (error) {
      throw error instanceof Problem ? error : invalid("the body is incomplete");
    }
    const bytes = this.#length === this.#buffer.length ? this.#buffer : this.#buffer.slice(0, this.#length);
    if (/^application\/octet-stream\b/i.test(request.header("content-type") ?? "")) return bytes;
    try {
      return utf8.decode(bytes);
    } catch {
      return bytes;
    }
  }

  /** Returns the body's bytes to the budget. */
  release(): void {
    this.#budget.release("bodyBytes", this.#chargedBytes);
  }

  #reserve(length: number): void {
    if (!(length <= this.#maxBytes)) {
      if (this.#maxBytes === 0) {
        throw invalid("this route takes no body; give its parameters in the query, as in ?name=value");
      }
      throw new Problem("valueTooLarge", `Cannot read the body: it has more than ${this.#maxBytes} bytes`);
    }
    if (length <= Math.max(smallBodyBytes, this.#chargedBytes)) return;
    this.#budget.take("bodyBytes", length - this.#chargedBytes);
    this.#chargedBytes = length;
  }

  #add(chunk: Uint8Array): void {
    const at = this.#length;
    this.#length += chunk.length;
    this.#reserve(this.#length);
    // Most bodies have one chunk, which needs no copy.
    if (at === 0) {
      this.#buffer = chunk;
      return;
    }
    if (this.#length > this.#buffer.length) {
      const larger = new Uint8Array(Math.min(this.#maxBytes, 2 * this.#length));
      larger.set(this.#buffer);
      this.#buffer = larger;
    }
    this.#buffer.set(chunk, at);
  }
}
