/**
 * A line between two processes of this machine that is as long and as slow as asked for.
 *
 * @module
 */

/** What a line is like, in each direction. */
export interface LineProfile {
  /** How long a byte travels, in milliseconds. */
  readonly delayMs: number;
  /** Bytes that leave in a second. */
  readonly bytesPerSecond: number;
}

/** Most bytes that are read at a time; fewer on slow lines, so that they arrive as evenly as they leave. */
const maxChunkBytes = 64 * 1024;

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/** Forwards connections from a port of its own to another one, both on 127.0.0.1. */
export class SlowLine implements Disposable {
  /** Whether all bytes are lost, as behind a router without power. */
  isCut = false;
  readonly #profile: LineProfile;
  readonly #listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  readonly #sides = new Set<Deno.TcpConn>();

  /** Listens at once. `port` is looked up for each connection. */
  constructor(port: () => number, profile: LineProfile) {
    this.#profile = profile;
    void this.#accept(port);
  }

  /** Where it listens, `HOST:PORT`. */
  get address(): string {
    return `127.0.0.1:${this.#listener.addr.port}`;
  }

  /** Closes the port and all connections. */
  [Symbol.dispose](): void {
    this.#listener.close();
    this.#close(...this.#sides);
  }

  async #accept(port: () => number): Promise<void> {
    try {
      for await (const near of this.#listener) void this.#forward(near, port());
    } catch {
      // It is closed.
    }
  }

  async #forward(near: Deno.TcpConn, port: number): Promise<void> {
    this.#sides.add(near);
    try {
      await sleep(this.#profile.delayMs);
      const far = await Deno.connect({ hostname: "127.0.0.1", port });
      this.#sides.add(far);
      near.setNoDelay(true);
      far.setNoDelay(true);
      void this.#carry(near, far);
      void this.#carry(far, near);
    } catch {
      this.#close(near);
    }
  }

  async #carry(from: Deno.TcpConn, to: Deno.TcpConn): Promise<void> {
    const { delayMs, bytesPerSecond } = this.#profile;
    const chunkBytes = Math.min(maxChunkBytes, Math.max(512, Math.floor(bytesPerSecond / 100)));
    let arrived = Promise.resolve();
    let freeAtMs = 0;
    try {
      while (true) {
        const chunk = new Uint8Array(chunkBytes);
        const size = await from.read(chunk);
        const nowMs = performance.now();
        freeAtMs = Math.max(freeAtMs, nowMs) + 1_000 * (size ?? 0) / bytesPerSecond;
        // Timers are late by a millisecond or so. What is sent then makes up for it.
        if (freeAtMs - nowMs > 2) await sleep(freeAtMs - nowMs);
        const [before, travelled] = [arrived, sleep(delayMs)];
        arrived = (async () => {
          await travelled;
          await before;
          if (this.isCut) return;
          if (size === null) return await to.closeWrite();
          for (let at = 0; at < size;) at += await to.write(chunk.subarray(at, size));
        })();
        arrived.catch(() => this.#close(from, to));
        if (size === null) return;
      }
    } catch {
      this.#close(from, to);
    }
  }

  #close(...sides: readonly Deno.TcpConn[]): void {
    for (const side of sides) {
      if (!this.#sides.delete(side)) continue;
      try {
        side.close();
      } catch {
        // It is closed.
      }
    }
  }
}
