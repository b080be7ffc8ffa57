/**
 * The search for a server that can serve a long-poll query. A server may refuse such a query although other servers
 * could answer it, for example because it has restarted and lost its history of changes.
 *
 * @module
 */

/** The servers that have refused one long-poll query. */
export class PollRefusals {
  /** The answer or error of the last refusal. */
  last: unknown;
  readonly #servers = new Set<string>();
  /** The number of consecutive refusals from servers that had refused the query before. */
  #repeats = 0;

  /** Records a refusal. Returns whether it is the first one from that server. */
  add(server: string, refusal: unknown): boolean {
    const isFirst = !this.#servers.has(server);
    this.#servers.add(server);
    this.#repeats = isFirst ? 0 : this.#repeats + 1;
    this.last = refusal;
    return isFirst;
  }

  /** Returns the servers that have not refused the query. */
  remaining(servers: readonly string[]): readonly string[] {
    return servers.filter((server) => !this.#servers.has(server));
  }

  /**
   * Returns the server to try next, or null if every server has refused or is unreachable. If the chosen server does
   * not answer, the client may fall back to a server that has already refused the query. That server refuses again,
   * which increments `#repeats`, so this method then picks a different candidate.
   */
  next(servers: readonly string[], unreachable: ReadonlySet<string>): string | null {
    const candidates = this.remaining(servers).filter((server) => !unreachable.has(server));
    return candidates[this.#repeats % candidates.length] ?? null;
  }
}
