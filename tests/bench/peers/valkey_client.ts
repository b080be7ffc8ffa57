/**
 * The fastest way that was found to make a put durable on a Valkey primary and one of its two replicas, with ioredis.
 *
 * `WAITAOF` blocks its connection, so one pipeline is in flight at a time, and covers all puts that have collected.
 * `WAIT` precedes it: alone, `WAITAOF` often takes until the replicas' next report, which comes once a second.
 *
 * @module
 */
import { createRequire } from "node:module";

/** Where ioredis is installed, and the port of the primary. */
export interface ValkeySettings {
  readonly directory: string;
  readonly port: number;
}

/** The part of ioredis that is used here. */
export interface Connection {
  call(command: string, ...args: (string | number)[]): Promise<unknown>;
  multi(commands: string[][]): { exec(): Promise<unknown> };
  subscribe(...channels: string[]): Promise<unknown>;
  mget(keys: string[]): Promise<unknown>;
  zrangebylex(key: string, ...range: (string | number)[]): Promise<string[]>;
  get(key: string): Promise<unknown>;
  pipeline(commands: string[][]): { exec(): Promise<[error: Error | null, reply: unknown][]> };
  config(action: "set", name: string, value: string): Promise<unknown>;
  psubscribe(pattern: string): Promise<unknown>;
  on(event: "message" | "pmessage", listener: () => void): void;
  disconnect(): void;
}

/** Connects ioredis to the primary. */
export function connectValkey({ directory, port }: ValkeySettings, enableAutoPipelining = false): Connection {
  const Redis = createRequire(`${directory}/`)("ioredis");
  return new Redis(port, "127.0.0.1", { connectTimeout: 60_000, enableAutoPipelining });
}

/** One connection to the primary. */
export class ValkeyClient {
  readonly #connection: Connection;
  readonly #defer: (send: () => void) => void;
  #commands: string[][] = [];
  #durable = Promise.withResolvers<void>();
  #isSending = false;

  /** `defer` decides how long an idle client collects puts. A web server does best with `setImmediate`. */
  constructor(settings: ValkeySettings, defer = (send: () => void): void => queueMicrotask(send)) {
    this.#connection = connectValkey(settings);
    this.#defer = defer;
  }

  /** Reads from the primary. Unlike Balsa, it does not confirm that it still is the primary. */
  get(key: string): Promise<unknown> {
    return this.#connection.get(key);
  }

  /** Resolves once two of the three servers have synced the value. */
  put(key: string, value: string, ttlMs?: number): Promise<void> {
    return this.write(ttlMs === undefined ? ["set", key, value] : ["set", key, value, "PX", `${ttlMs}`]);
  }

  /** Like {@link put}, for any command. */
  write(command: string[]): Promise<void> {
    this.#commands.push(command);
    if (!this.#isSending) this.#defer(() => void this.#sendAll());
    this.#isSending = true;
    return this.#durable.promise;
  }

  close(): void {
    this.#connection.disconnect();
  }

  async #sendAll(): Promise<void> {
    while (this.#commands.length > 0) {
      const { resolve, reject } = this.#durable;
      this.#durable = Promise.withResolvers();
      await this.#send(this.#commands.splice(0)).then(resolve, reject);
    }
    this.#isSending = false;
  }

  async #send(commands: string[][]): Promise<void> {
    // With a timeout of 0, both reply only when the copies exist.
    commands.push(["call", "WAIT", "1", "0"], ["call", "WAITAOF", "1", "1", "0"]);
    for (const [error] of await this.#connection.pipeline(commands).exec()) {
      if (error !== null) throw error;
    }
  }
}
