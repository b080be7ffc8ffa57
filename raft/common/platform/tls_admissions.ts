/**
 * Closes TLS connections whose certificate authority is no longer trusted. A handshake verifies the peer only once, so
 * without this, a revoked peer could use an open connection forever.
 *
 * @module
 */
import { clearInterval, setInterval } from "node:timers";
import { type Authority, nameIn, type TlsFiles } from "./tls_files.ts";

/** Interval between two checks of the files while a connection is open, in milliseconds. */
const checkIntervalMs = 1_000;

interface Connection {
  close(reason: string): void;
  /** Called once, when the connection has closed. */
  onEnded: (() => void) | null;
}

/** The open connections of a network, by the authority that admitted them. */
export class Admissions {
  readonly #files: TlsFiles;
  readonly #connections = new Map<Authority, Set<Connection>>();
  #timer: ReturnType<typeof setInterval> | null = null;

  constructor(files: TlsFiles) {
    this.#files = files;
  }

  /** Tracks a connection until it closes. */
  add(connection: Connection, authority: Authority): void {
    const admitted = this.#connections.get(authority) ?? new Set();
    this.#connections.set(authority, admitted.add(connection));
    // The checks must not keep a process alive.
    this.#timer ??= setInterval(() => this.#check(), checkIntervalMs).unref();
    connection.onEnded = () => {
      admitted.delete(connection);
      if (admitted.size === 0) this.#connections.delete(authority);
      if (this.#connections.size > 0 || this.#timer === null) return;
      clearInterval(this.#timer);
      this.#timer = null;
    };
  }

  #check(): void {
    const { authorities } = this.#files.refresh();
    for (const [authority, admitted] of this.#connections) {
      if (authorities.some((trusted) => isSame(trusted, authority))) continue;
      const reason = `the authority ${nameIn(authority.certificate.subject)} is no longer trusted`;
      for (const connection of admitted) connection.close(reason);
    }
  }
}

/** A CA whose certificate was renewed with the same key is still the same authority. */
function isSame(one: Authority, other: Authority): boolean {
  return one === other ||
    (one.certificate.subject === other.certificate.subject && one.publicKey.equals(other.publicKey));
}
