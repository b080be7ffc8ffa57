/**
 * A TCP proxy between two local processes, with configurable latency and bandwidth.
 *
 * @module
 */

/** The latency and bandwidth of a link, in each direction. */
export interface LinkProfile {
  /** One-way latency, in milliseconds. */
  readonly delayMs: number;
  /** The bandwidth in bytes per second. */
  readonly bytesPerSecond: number;
}

/** The maximum size of a read. Slow links use smaller chunks, so that bytes arrive at an even rate. */
const maxChunkBytes = 64 * 1024;

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/** Forwards connections from its own port to a target port, both on 127.0.0.1. */
export class SlowLink implements Disposable {
  /** If true, all bytes are silently dropped, as if a router had lost power. */
  isCut = false;
  /** Bytes that have entered the link, in both directions. */
  forwardedBytes = 0;
  readonly #profile: LinkProfile;
  readonly #listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  readonly #connections = new Set<Deno.TcpConn>();

  /** Starts listening immediately. `port` is called for each connection to get the target port. */
  constructor(port: () => number, profile: LinkProfile) {
    this.#profile = profile;
    void this.#accept(port);
  }

  /** The listening address, as `HOST:PORT`. */
  get address(): string {
    return `127.0.0.1:${this.#listener.addr.port}`;
  }

  /** Closes the port and all connections. */
  [Symbol.dispose](): void {
    this.#listener.close();
    this.#close(...this.#connections);
  }

  async #accept(port: () => number): Promise<void> {
    try {
      for await (const near of this.#listener) void this.#forward(near, port());
    } catch {
      // The listener was closed.
    }
  }

  async #forward(near: Deno.TcpConn, port: number): Promise<void> {
    this.#connections.add(near);
    try {
      await sleep(this.#profile.delayMs);
      const far = await Deno.connect({ hostname: "127.0.0.1", port });
      this.#connections.add(far);
      near.setNoDelay(true);
      far.setNoDelay(true);
      void this.#pipe(near, far);
      void this.#pipe(far, near);
    } catch {
      this.#close(near);
    }
  }

  async #pipe(from: Deno.TcpConn, to: Deno.TcpConn): Promise<void> {
    const { delayMs, bytesPerSecond } = this.#profile;
    const chunkBytes = Math.min(maxChunkBytes, Math.max(512, Math.floor(bytesPerSecond / 100)));
    let arrived = Promise.resolve();
    let freeAtMs = 0;
    try {
      while (true) {
        const chunk = new Uint8Array(chunkBytes);
        const size = await from.read(chunk);
        this.forwardedBytes += size ?? 0;
        const nowMs = performance.now();
        freeAtMs = Math.max(freeAtMs, nowMs) + 1_000 * (size ?? 0) / bytesPerSecond;
        // Timers fire about a millisecond late, so short waits are skipped. They add up in `freeAtMs`, and a later
        // chunk waits longer.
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

  #close(...connections: readonly Deno.TcpConn[]): void {
    for (const connection of connections) {
      if (!this.#connections.delete(connection)) continue;
      try {
        connection.close();
      } catch {
        // Already closed.
      }
    }
  }
}
