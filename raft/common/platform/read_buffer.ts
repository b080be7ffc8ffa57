/**
 * The buffer into which a socket reads. It grows while reads fill it. A pending read pins its buffer, and a server may
 * have thousands of idle sockets, so only a few sockets at a time get a large one, and only while their reads are long.
 *
 * @module
 */

/** Minimum and maximum size of a socket's own buffer. */
const minBytes = 4 * 1024;
const maxOwnBytes = 64 * 1024;

/** The size of a borrowed buffer. Each read costs a turn, and a frame that fits one need not be assembled. */
const borrowedBytes = 256 * 1024;
/** A socket returns that buffer after a read of fewer bytes. */
const longReadBytes = 16 * 1024;

/** The buffers that nobody has borrowed; null for those that were never needed. */
const idle = new Array<Uint8Array | null>(16).fill(null);

/** The read buffer of one socket. */
export class ReadBuffer implements Disposable {
  #own = new Uint8Array(minBytes);
  #borrowed: Uint8Array | null = null;

  /** Where the next read goes. */
  get bytes(): Uint8Array {
    return this.#borrowed ?? this.#own;
  }

  /** Call it once the `count` bytes of a read have been handled. */
  consumed(count: number): void {
    if (count < longReadBytes) this.#giveBack();
    if (count < this.#own.length || this.#borrowed !== null) return;
    if (count < maxOwnBytes) this.#own = new Uint8Array(2 * count);
    else if (idle.length > 0) this.#borrowed = idle.pop() ?? new Uint8Array(borrowedBytes);
  }

  /** No read may be pending. */
  [Symbol.dispose](): void {
    this.#giveBack();
  }

  #giveBack(): void {
    if (this.#borrowed !== null) idle.push(this.#borrowed);
    this.#borrowed = null;
  }
}
