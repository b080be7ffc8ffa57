/**
 * The terminal's input, as the stream that node:readline expects.
 *
 * Deno's `process.stdin` opens the terminal a second time to read it without blocking. After `su`, the terminal belongs
 * to another user, so it cannot be opened again. Reads from `process.stdin` then block the event loop. This module
 * therefore uses `Deno.stdin`, which reads on another thread.
 *
 * @module
 */
import { PassThrough } from "node:stream";

/** Returns a stream of the bytes typed on the terminal. It ends when the terminal is closed. */
export function terminalInput(): PassThrough {
  const input = new PassThrough();
  const copy = async (): Promise<void> => {
    for await (const bytes of Deno.stdin.readable) input.write(bytes);
  };
  // On a closed terminal, reading fails instead of reporting the end of the input.
  void copy().catch(() => {}).finally(() => input.end());
  const setRawMode = (isRaw: boolean): void => {
    try {
      Deno.stdin.setRaw(isRaw);
    } catch (error) {
      if (isRaw) throw error; // Leaving raw mode fails on a closed terminal, which is harmless.
    }
  };
  return Object.assign(input, { isTTY: true, setRawMode });
}
