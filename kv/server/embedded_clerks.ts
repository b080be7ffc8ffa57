/**
 * What a server remembers about the Clerks that it has made, for its graceful close.
 *
 * @module
 */
import type { ClientCloser } from "../client/closing/client_closer.ts";
import type { GracefulClose } from "../client/closing/graceful_close.ts";

/** A program may name a queue after each of its users, so only the names that were opened last are kept. */
export const maxQueueNames = 1_000;

/**
 * The open Clerks of a server. It does not keep them alive: one with work or a pending call is held by its timers and
 * connections.
 */
export class EmbeddedClerks {
  readonly #closers = new Set<WeakRef<ClientCloser>>();
  readonly #collected = new FinalizationRegistry<WeakRef<ClientCloser>>((ref) => this.#closers.delete(ref));
  /** In the order in which they were last opened. */
  readonly #queueNames = new Set<string>();
  /** The server's graceful close, until it closes the Clerks. */
  #serverClose: GracefulClose | null = null;

  get closers(): ClientCloser[] {
    return [...this.#closers].flatMap((ref) => ref.deref() ?? []);
  }

  get queueNames(): string[] {
    return [...this.#queueNames];
  }

  /** Adds a new Clerk. */
  adopt(closer: ClientCloser): void {
    const { lifetime } = closer.client;
    const ref = new WeakRef(closer);
    this.#closers.add(ref);
    this.#collected.register(closer, ref);
    lifetime.onEnd(() => this.#closers.delete(ref));
    lifetime.reportQueuesTo((name) => this.#queueOpened(name));
    if (this.#serverClose === null) return;
    closer.serverCloses(this.#serverClose);
    lifetime.intake.end();
  }

  #queueOpened(name: string): void {
    this.#queueNames.delete(name);
    this.#queueNames.add(name);
    if (this.#queueNames.size <= maxQueueNames) return;
    const [oldest = ""] = this.#queueNames;
    this.#queueNames.delete(oldest);
  }

  /** Makes the Clerks take part in the server's graceful close, also those that are made until {@link closeAll}. */
  serverCloses(close: GracefulClose): void {
    this.#serverClose = close;
    for (const closer of this.closers) closer.serverCloses(close);
  }

  /** Closes the Clerks at once. */
  async closeAll(): Promise<void> {
    this.#serverClose = null;
    await Promise.all(this.closers.map(({ client }) => client.closeNow()));
  }
}
