/**
 * Lends memory to watch histories, so that one large command does not displace itself before its watches have read it.
 * The shards of a group share one lender, since any of them may get such a command, but few do at a time.
 *
 * @module
 */

/** The memory for the changes of one command. */
export interface Loan {
  /** The sequence number of the command. */
  readonly index: number;
  readonly bytes: number;
  /** It is weak, because a shard may be dropped before it has repaid. */
  readonly borrower: WeakRef<{ repay(loan: Loan): void }>;
}

/** The loans that have not been repaid. */
export class HistoryLoans {
  /** Oldest first. */
  readonly #loans = new Set<Loan>();
  #bytes = 0;

  /** Grants a loan of any size. Recalls the oldest ones until all fit into `maxBytes`, or no other is left. */
  grant(loan: Loan, maxBytes: number): void {
    this.#loans.add(loan);
    this.#bytes += loan.bytes;
    for (const oldest of this.#loans) {
      if (oldest === loan || this.#bytes <= maxBytes) break;
      this.end(oldest);
      oldest.borrower.deref()?.repay(oldest);
    }
  }

  /** Ends a loan that is no longer needed. */
  end(loan: Loan): void {
    if (this.#loans.delete(loan)) this.#bytes -= loan.bytes;
  }
}
