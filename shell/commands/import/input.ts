/**
 * The input of an import. A regular file is read twice: first to check it whole, and then to write it.
 *
 * @module
 */
import { resolve } from "node:path";
import { printable } from "../../../raft/internal.ts";
import { CommandFailed } from "../../common/failure.ts";
import { expandHome } from "../../common/home.ts";
import type { Output } from "../../common/output.ts";
import { clearProgress, showProgress } from "../../common/progress.ts";
import { counted } from "../../common/render.ts";
import { Interrupted, type ShellContext } from "../../common/session.ts";
import { textBytes } from "./bytes.ts";
import type { Pass } from "./reading.ts";
import type { Repeats } from "./repeats.ts";

/** A file or standard input. */
export class Input implements Disposable {
  readonly #file: Deno.FsFile | null;
  /** Where a regular file starts and ends; null for anything else, which cannot be read again. */
  readonly extent: { readonly start: number; readonly size: number } | null;
  #readBytes = 0;
  #isCompressed = false;

  private constructor(file: Deno.FsFile | null, extent: { start: number; size: number } | null) {
    this.#file = file;
    this.extent = extent;
  }

  static async open(path: string | undefined): Promise<Input> {
    if (path === undefined) return new Input(null, null);
    const expanded = expandHome(path);
    let file: Deno.FsFile | null = null;
    try {
      file = await Deno.open(expanded);
      const { isFile, isDirectory, size } = await file.stat();
      if (isDirectory) throw new Error("it is a directory");
      return new Input(file, isFile ? { start: await file.seek(0, Deno.SeekMode.Current), size } : null);
    } catch (error) {
      file?.close();
      // `deno task` changes the directory, so a relative path may not be where the user expects.
      throw new CommandFailed(`Cannot read ${resolve(expanded)}: ${error instanceof Error ? error.message : error}`);
    }
  }

  /** How much of it the current pass has read, from 0 to 1; null if its size is unknown. */
  get share(): number | null {
    return this.extent && this.#readBytes / Math.max(1, this.extent.size);
  }

  /** Yields its bytes, those of a regular file from the start. */
  async *#blocks(): AsyncGenerator<Uint8Array> {
    if (this.#file === null) return yield* Deno.stdin.readable;
    if (this.extent !== null) await this.#file.seek(this.extent.start, Deno.SeekMode.Start);
    this.#readBytes = 0;
    while (true) {
      const block = new Uint8Array(64 * 1024);
      const length = await this.#file.read(block);
      if (length === null) return;
      this.#readBytes += length;
      yield block.subarray(0, length);
    }
  }

  /** Reads a regular file without writing anything, as often as `repeats` needs. */
  async check(
    { output, signal }: ShellContext,
    repeats: Repeats | null,
    passOf: (repeats: Repeats | null) => Pass<unknown>,
  ): Promise<void> {
    const read = async (part: Repeats | null): Promise<void> => {
      for await (const _ of passOf(part).batches(textBytes(this.#blocks()))) {
        if (signal.aborted) throw new Interrupted("Interrupted; nothing was imported");
        showProgress(output, this.share, "checking the file");
      }
    };
    await read(repeats);
    for (const part of repeats?.furtherPasses() ?? []) await read(part);
  }

  /** Yields its bytes, decompressed. */
  text(): AsyncGenerator<Uint8Array> {
    return textBytes(this.#blocks(), () => this.#isCompressed = true);
  }

  /** Reports what a pass has written. `what` is the singular of its entries. */
  report(output: Output, { reader }: Pass<unknown>, done: number, what: string, isRead: boolean): void {
    clearProgress(output);
    if (done === 0 && !isRead) return;
    const { form = "", remarks = [] } = reader ?? {};
    output.note(`${form === "" ? "" : `${form}: `}${counted(done, what)} imported`);
    for (const remark of remarks) output.note(printable(remark));
    // A stream cannot be read twice, so its checksum is verified only after its values have been written.
    if (!this.#isCompressed || this.extent !== null || isRead) return;
    output.note(
      "The imported keys and values may be wrong, because the compressed input could not be verified. " +
        "Import an intact copy; a file is verified before anything is written",
    );
  }

  [Symbol.dispose](): void {
    this.#file?.close();
  }
}
